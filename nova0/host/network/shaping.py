"""Bandwidth limits of a port, by tc. What its guest receives waits in a token bucket on the tap. What it sends comes
in at the tap, where nothing can wait: it is led through a device of its own (ifb) that has the bucket."""

from __future__ import annotations

from nova0.host.network import links
from nova0.objects.network.topology import BandwidthLimit, Port

LATENCY_MS = 50  # a packet that would wait longer is dropped
BURST_S = 0.02  # of the rate, where the limit names no burst


def shape(host: str, cluster_id: str, port: Port) -> None:
    """Make its tap's limits those of the port, if the tap is there. Raises NetworkError."""
    seen, ifb = links.look(host, cluster_id), "n0q" + port.tap[3:]
    if port.tap not in seen.devices:
        return
    limits, step = {limit.direction: limit for limit in port.limits}, f"limiting the bandwidth of {port.tap}"
    links.change_where_possible(host, "tc", [f"qdisc del dev {port.tap} {which}" for which in ("root", "ingress")])
    lines = [_bucket(port.tap, limits["ingress"], port.mtu)] if "ingress" in limits else []
    if "egress" in limits:
        if ifb not in seen.devices:
            seen.check_free(host, ifb)
            named = f'link set dev {ifb} alias "{links.alias(cluster_id, "limit", port.id)}" addrgenmode none'
            links.change(host, step, "ip", [f"link add name {ifb} type ifb", named, f"link set dev {ifb} up"])
        lines += [
            _bucket(ifb, limits["egress"], port.mtu),
            f"qdisc add dev {port.tap} ingress",
            f"filter add dev {port.tap} ingress protocol all u32 match u32 0 0 action mirred egress redirect dev {ifb}",
        ]
    elif ifb in seen.devices:
        links.change(host, step, "ip", [f"link del dev {ifb}"])
    links.change(host, step, "tc", lines)


def _bucket(device: str, limit: BandwidthLimit, mtu: int) -> str:
    """A bucket smaller than a frame would pass nothing; tc counts its time in 32 bits."""
    rate = max(limit.kbps, 1) * 125  # bytes a second
    burst = max(min(limit.burst_kb * 125 or int(rate * BURST_S), 60 * rate, 1 << 30), 2 * mtu)
    most = min(burst + rate * LATENCY_MS // 1000, 1 << 30)
    return f"qdisc replace dev {device} root tbf rate {rate}bps burst {burst} limit {most}"
