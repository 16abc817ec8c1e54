"""The nftables rules in a load balancer's namespace: who may connect to it, and what it may connect to."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from ipaddress import ip_address

from nova0.host.balancers import udp
from nova0.host.balancers.interfaces import VIP_TABLE, Interface
from nova0.host.network.firewall.nft import Ruleset, Set, Table, any_of, hook, ranges
from nova0.objects.network.balancers import BalancerView
from nova0.objects.network.topology import tap_name

_RESERVED = ("0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16", "224.0.0.0/3", "::/127", "fe80::/10", "ff00::/8")
_SYN = "tcp flags & (syn | ack) == syn"


def rules(
    view: BalancerView, interfaces: Sequence[Interface], hosts: Collection[str], healthy: Mapping[str, bool]
) -> Ruleset:
    """Return the whole ruleset. `hosts` has the addresses of the cloud's machines."""
    table = _destinations(interfaces, {*hosts, *view.host_addresses})
    table.chains |= {
        "input": [hook("filter", "input", "filter"), f"{_SYN} goto clients"],
        "forward": [hook("filter", "forward", "filter", "drop")],
        "output": [
            hook("filter", "output", "filter"),
            "tcp flags & (syn | ack) != syn accept",
            "meta l4proto { tcp, udp } goto destinations",
            "icmp type echo-request goto destinations",
            "icmpv6 type echo-request goto destinations",
        ],
        "refuse": ["meta l4proto tcp reject with tcp reset", "reject"],
        "clients": _clients(view),
    }
    if udp.listeners(view):  # The hooks of NAT and connection tracking slow down every packet.
        table.add(udp.table(view, healthy))
        _admit_udp(table.chains)
    return {"inet": table}


def _admit_udp(chains: dict[str, list[str]]) -> None:
    balanced = "meta l4proto udp ct status dnat"
    for name in ("prerouting", "output"):
        chains[f"untracked_{name}"] = [hook("filter", name, "raw"), "meta l4proto tcp notrack"]
    chains["arriving"] = [
        hook("filter", "prerouting", "mangle"),
        "meta l4proto udp ct direction original goto clients",
        f"ct status dnat ct direction reply meta mark set {VIP_TABLE}",
    ]
    chains["forward"] += [
        "ct direction original jump destinations",
        f"{balanced} jump {udp.ACCOUNTING}",
        "ct status dnat accept",
    ]
    chains["input"] += [f"{balanced} ct mark {udp.RELAYED} goto {udp.ACCOUNTING}", "ct status dnat drop"]
    chains["output"].insert(2, f"{balanced} goto {udp.ACCOUNTING}")  # These are the relay's replies.


def _clients(view: BalancerView) -> list[str]:
    lines = [f'iifname != "{tap_name(view.port_ids[0])}" drop']
    for version, family in udp.FAMILIES.items():
        if not (vips := ranges(view.vips, version)):
            continue
        lines.append(f"{family} daddr != {any_of(vips)} drop")
        for listener in view.listeners:
            protocol = "udp" if listener.protocol == "UDP" else "tcp"
            match = f"meta nfproto ipv{version} {protocol} dport {listener.protocol_port}"
            if allowed := ranges(listener.allowed_cidrs or (), version):
                lines.append(f"{match} {family} saddr {any_of(allowed)} accept")
            lines.append(f"{match} {'accept' if listener.allowed_cidrs is None else 'drop'}")
    return [*lines, "goto refuse"]


def _destinations(interfaces: Sequence[Interface], hosts: Collection[str]) -> Table:
    lines, sets = ['oifname "lo" goto refuse'], {}
    for version, family in udp.FAMILIES.items():
        own = {str(ip_address(one)) for one in hosts if (":" in one) == (version == 6)}
        sets[f"hosts{version}"] = Set.of(f"type ipv{version}_addr", own)
        lines.append(f"{family} daddr {any_of(ranges(_RESERVED, version))} goto refuse")
        for one in interfaces:  # On a tunnelled network, a guest can have the same address as a host.
            if not one.is_physical and (subnets := ranges(one.subnets, version)):
                lines.append(f'oifname "{one.port.tap}" {family} daddr {any_of(subnets)} return')
        lines.append(f"{family} daddr @hosts{version} goto refuse")
    return Table(sets, {"destinations": lines})
