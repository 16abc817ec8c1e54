"""Forwards the packets of an allowed UDP flow directly from device to device, in a table of the netdev family.

The cache never decides anything. When a packet has passed all rules and leaves through a tap or tunnel, the egress hook
records its addresses and ports. For the next TIMEOUT_MS, the ingress hook sends identical packets to that device. The
first packet after that passes all rules again, which also keeps its conntrack entry alive.

Each entry contains a token, which identifies the incoming device and the version of its network's rules. A packet
carries the token from ingress to egress in its priority field. A change of the rules replaces the tokens in the same
transaction, so no entry outlives the rules that allowed it, even if a packet was in flight during the change. The
members of remote groups are the exception, because they change on every host whenever a server is created or deleted.
A removed member's entries expire instead.

TCP is not cached, because conntrack must see every segment to follow the window.
"""

from __future__ import annotations

import itertools
from collections.abc import Collection, Iterable

from nova0.host.network.firewall.groups import MEMBERS
from nova0.host.network.firewall.nft import Set, Table
from nova0.objects.network.topology import NetworkView

TIMEOUT_MS = 100  # This also bounds how long packets follow an outdated forwarding entry of the bridge.
MAX_FLOWS = 16384  # Further flows pass all rules.
# The key is the token, both MAC addresses, and both IP addresses with the ports that follow them. nft 1.0.6 cannot add
# a key of more than five fields, or a map element with a key of this length.
_KEY = "meta priority . @ll,0,96 . @nh,96,96"
# The rules treat all unicast packets of a flow alike, except for DHCP, whose payload they read.
_CACHEABLE = "ether type ip meta pkttype other @nh,0,8 0x45 ip frag-off & 0x3fff == 0 udp dport != 67-68"


class FlowCache:
    """Builds the table, and remembers which tokens belong to which version of each network's rules."""

    def __init__(self) -> None:
        self._tokens: dict[str, tuple[Table, dict[str, str]]] = {}  # network ID -> its rules, and tokens by device
        self._new_tokens = map(_token, itertools.count())

    def table(self, networks: Iterable[tuple[NetworkView, Table]], devices: Collection[str]) -> Table:
        """Return the table for the given networks and their bridge rules. A hook needs its device, so the table covers
        only the taps and tunnels that are in `devices`. Provider networks are left out."""
        made = Table({"flows": Set(f"typeof {_KEY}; size {MAX_FLOWS}; flags dynamic, timeout; timeout {TIMEOUT_MS}ms")})
        previous, self._tokens = self._tokens, {}
        used = {token for _, tokens in previous.values() for token in tokens.values()}
        unused = (token for token in self._new_tokens if token not in used)
        for view, part in networks:
            if view.segment:
                continue
            rules = Table({name: one for name, one in part.sets.items() if not name.startswith(MEMBERS)}, part.chains)
            known_rules, tokens = previous.get(view.id, (None, {}))
            if rules != known_rules:
                tokens = {name: next(unused) for name in (view.vxlan, *(port.tap for port in view.ports))}
            self._tokens[view.id] = rules, tokens
            made.add(_of_network(view, tokens, devices))
        return made


def _token(number: int) -> str:
    """Return a priority in nft's notation. Its lowest four bits are 0, because they select a queue of the NIC."""
    value = 0x6000_0000 | number % (1 << 24) << 4
    return f"{value >> 16:x}:{value & 0xFFFF:x}"


def _of_network(view: NetworkView, tokens: dict[str, str], devices: Collection[str]) -> Table:
    """Return one network's chains and sets. The destination MAC address selects the outgoing device, so a flow is
    recorded only at the device that its address selects, and never at one that received a flooded copy."""
    word = view.id.replace("-", "")
    taps = {port.mac.lower(): port.tap for port in view.ports if port.tap in devices}
    is_remote = f"ether daddr != @ports_{word}"
    tunnel = {view.vxlan: is_remote} if view.vxlan in devices else {}
    sets = {
        f"tokens_{word}": Set.of("typeof iifname : meta priority", (f'"{k}" : {v}' for k, v in tokens.items())),
        f"taps_{word}": Set.of("typeof ether daddr : oif", (f'{mac} : "{tap}"' for mac, tap in taps.items())),
        f"ports_{word}": Set.of("type ether_addr", (port.mac.lower() for port in view.ports)),
    }
    set_token = f"meta priority set iifname map @tokens_{word}"
    chains = {
        f"udp_{word}": [f"{_CACHEABLE} meta length <= {view.mtu} {set_token} {_KEY} @flows goto direct_{word}"],
        f"direct_{word}": [
            "meta priority set 0:0",  # Only a packet that passes the rules may renew the entry.
            f"fwd to ether daddr map @taps_{word}",
            *(f'{is_remote} fwd to "{name}"' for name in tunnel),
        ],
    }
    for name, selected in (tunnel | {tap: f"ether daddr {mac}" for mac, tap in taps.items()}).items():
        chains[f"ingress_{name}"] = [_hook("ingress", name), f"meta l4proto udp goto udp_{word}"]
        chains[f"egress_{name}"] = [
            _hook("egress", name),
            "meta priority & f000:f != 6000:0 accept",  # This packet has no token.
            f"{selected} add @flows {{ {_KEY} }}",
            "meta priority set 0:0",
        ]
    return Table(sets, chains)


def _hook(name: str, device: str) -> str:
    return f'type filter hook {name} device "{device}" priority filter; policy accept;'
