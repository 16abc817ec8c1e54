"""What this kernel cannot do for networks. It is tried, in a namespace that is thrown away."""

from __future__ import annotations

from pathlib import Path

from nova0.host.network import links
from nova0.host.network.namespace import Namespace
from nova0.objects.errors import NetworkError

_DEVICES = {"vlan": "link base type vlan id 1", "vxlan": "type vxlan id 1 dstport 4789", "ifb": "type ifb"}
_SHAPING = [
    "qdisc add dev base root tbf rate 1mbit burst 9000 limit 9000",
    "qdisc add dev base ingress",
    "filter add dev base ingress protocol all u32 match u32 0 0 action mirred egress redirect dev try-ifb",
]


def lacks(host: str) -> frozenset[str]:
    """Some of the keys of `objects.host.KERNEL`. Raises NetworkError, OSError where it cannot be tried."""
    namespace = Namespace.made()
    try:
        lines = [f"link add name try-{kind} {how}" for kind, how in _DEVICES.items()]
        links.change_where_possible(host, "ip", ["link add name base type veth", *lines], namespace.path)
        made = links.look_inside(host, namespace.path).names
        found = {kind for kind in ("vlan", "vxlan") if f"try-{kind}" not in made}
        try:
            links.change(host, "testing support for bandwidth limits", "tc", _SHAPING, namespace.path)
        except NetworkError:
            found.add("qos")
    finally:
        namespace.close()
    return frozenset(found | (set() if Path("/proc/net/if_inet6").exists() else {"ipv6"}))
