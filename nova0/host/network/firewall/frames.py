"""The host's table of the bridge family: who may say what, what enters a tunnel, and which way a frame takes to its
router. Each device of a network finds its chain by a map, so a frame costs the same among thousands of ports.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache
from ipaddress import ip_address

from nova0.host.network.firewall import marks
from nova0.host.network.firewall.groups import Groups
from nova0.host.network.firewall.nft import Set, Table, any_of, hook, ranges
from nova0.host.network.firewall.packets import VXLAN_PORT
from nova0.objects.errors import NetworkError
from nova0.objects.network.topology import METADATA, METADATA6, NetworkView, Port, link_local

# A tunnel answers ARP and neighbour solicitations from its entries, and sends none on. Those for an address that can
# move must reach its holder: they cross under the two ethertypes that IEEE 802 leaves to local use.
ARP_ACROSS, ND_ACROSS = "0x88b5", "0x88b6"
# what hangs on a bridge: taps, tunnels, wires to physical networks, the doors of gateways and routers
_OURS = ("n0t*", "n0x*", "n0p*", "n0d*", "n0r*")
_MAPS = ("entering", "senders", "leaving")
_ND = "icmpv6 type { nd-router-solicit, nd-neighbor-solicit, nd-neighbor-advert }"
_TARGET = "@th,64,128"  # of a neighbour solicitation or advertisement
_DNS = "meta l4proto { tcp, udp } th"
_IPV4_BUT_DHCP = "meta protocol ip th dport != 67-68"  # Most frames match this, and skip the rules for ARP and IPv6.


def table(parts: Iterable[Table]) -> Table:
    """Of all networks of a host, from what `of_network` gives for each."""
    made = Table({name: Set("type ifname : verdict") for name in _MAPS})
    for part in parts:
        made.add(part)
    made.chains["tagged"] = [f'iifname "{kind}" drop' for kind in _OURS]
    made.chains["prerouting"] = [
        hook("filter", "prerouting", -200),
        # of a frame with a tag these rules read the packet within; connection tracking does not look at it
        "ether type { 8021q, 8021ad } jump tagged",
        "iifname vmap @entering",
    ]
    made.chains["forward"] = [
        hook("filter", "forward", 10),  # This runs after br_netfilter has called the inet family, which sets the marks.
        "iifname vmap @senders",
        "oifname vmap @leaving",
        f"{marks.ANY} meta mark set 0",
    ]
    # the host has no address on a bridge and says nothing there; what is addressed to it is not received
    made.chains["input"] = [hook("filter", "input", -200), *(f'iifname "{kind}" drop' for kind in _OURS)]
    made.chains["output"] = [hook("filter", "output", -200), *(f'oifname "{kind}" drop' for kind in _OURS)]
    return made


def of_network(view: NetworkView, untracked: frozenset[str] = frozenset()) -> Table:
    """Return a network's chains, sets and elements of the maps. Raise NetworkError.

    Frames between two of the MAC addresses in `untracked` skip conntrack.
    """
    network, made = _Network(view), Table()
    word, groups = network.word, Groups(made, network.word)
    entering = {network.way_out: f"from_tunnel_{word}"}
    leaving, senders = {network.way_out: f"to_tunnel_{word}", view.door: f"to_gateway_{word}"}, {}
    made.chains |= network.chains()
    made.sets[f"ports_{word}"] = Set.of("type ether_addr", (port.mac.lower() for port in view.ports))
    skip_conntrack = f"ether daddr @untracked_{word} meta mark set {marks.UNTRACKED}"
    if untracked:
        made.sets[f"untracked_{word}"] = Set.of("type ether_addr", untracked)
        made.chains[f"from_tunnel_{word}"].insert(0, f"ether saddr @untracked_{word} {skip_conntrack}")
    for port in view.ports:
        if port.tap in entering:
            raise NetworkError(f"loading the firewall rules: two ports of network {view.name} have the tap {port.tap}")
        its = port.id.replace("-", "")
        entering[port.tap], leaving[port.tap] = f"from_{its}", f"to_{its}"
        says, hears = [f"jump from_guests_{word}"], []
        if port.pairs or not port.port_security:
            says, hears = says + _metadata_by_port(port, "daddr", "saddr"), _metadata_by_port(port, "saddr", "daddr")
        if port.port_security:
            senders[port.tap], received = groups.chains(port)
            usual_sent, usual_received = network.usual(port, received)
            says = [*usual_sent, *says, *_not_as_another_port(made, network, port), *network.may_say(port)]
            hears = [*usual_received, *hears, *network.may_hear(port, received)]
        elif port.mac.lower() in untracked:
            # The first rule is a shortcut. The general rule comes last, because steering can change the destination.
            usual = f"ether saddr {port.mac} ether type ip ip saddr {{}} ip daddr != {METADATA} {skip_conntrack} accept"
            says = [*_each(usual, network.usual_addresses(port), 4), *says, f"ether saddr {port.mac} {skip_conntrack}"]
        if not port.admin_state_up:
            says = hears = ["drop"]
        made.chains[f"from_{its}"], made.chains[f"to_{its}"] = says, hears
    for name, chains in zip(_MAPS, (entering, senders, leaving), strict=True):
        elements = (f'"{device}" : jump {chain}' for device, chain in chains.items())
        made.sets[name] = Set.of("type ifname : verdict", elements)
    return made


class _Network:
    """`services`: addresses of its namespace. `infrastructure`: those and its routers', the same on every host."""

    def __init__(self, view: NetworkView) -> None:
        self.view, self.word = view, view.id.replace("-", "")
        self.six = bool(view.subnets6)
        self.way_out = view.wire if view.segment else view.vxlan
        self.routers = [port.mac for port in view.router_ports]
        self.services = [*view.gateways, METADATA]
        if self.six:
            self.services += [*(subnet.served_from for subnet in view.subnets6), METADATA6]
            self.services += [link_local(view.gateway_mac)]
        self.infrastructure = [*self.services, *(ip for port in view.router_ports for ip in port.ips)]
        self.infrastructure += map(link_local, self.routers if self.six else ())
        self.moving = view.moving
        self.steering = [*self._to_routers(), *self._to_metadata()]

    def chains(self) -> dict[str, list[str]]:
        view, word = self.view, self.word
        routed = [ip for port in view.router_ports for ip in port.ips]
        return {
            f"from_guests_{word}": [*self._not_as_infrastructure(), f"goto steering_{word}"],
            f"steering_{word}": self.steering,
            f"from_tunnel_{word}": self._from_wire() if view.segment else self._from_tunnel(),
            f"to_tunnel_{word}": self._to_wire() if view.segment else self._to_tunnel(),
            f"to_gateway_{word}": [
                f'iifname "{self.way_out}" drop',
                *_each("meta pkttype broadcast arp operation request arp daddr ip {} drop", routed, 4),
            ],
            f"may_send_{word}": self._always_sent(),
            f"may_receive_{word}": self._always_received(),
        }

    def _not_as_infrastructure(self) -> list[str]:
        return [
            f"ether saddr {any_of([self.view.gateway_mac, *self.routers])} drop",
            *_each("ip saddr {} drop", self.infrastructure, 4),
            *_each("arp saddr ip {} drop", self.infrastructure, 4),
            *_each("ip6 saddr {} drop", self.infrastructure, 6),
            *_raw(f"icmpv6 type nd-neighbor-advert {_TARGET}", self.infrastructure, 6, "drop"),
            f"ether type {{ {ARP_ACROSS}, {ND_ACROSS} }} drop",
        ]

    def _to_routers(self) -> list[str]:
        """A subnet's gateway address stays the namespace's, for DHCP, DNS and metadata, when a router has it too.
        Whichever MAC a guest knows for it, the destination of the packet decides."""
        view, lines = self.view, []
        for cidr, mac in view.routed.items():
            version, family = (6, "ip6") if ":" in cidr else (4, "ip")
            beyond = any_of(ranges([*self.services, "fe80::/10"], version))
            match = f"ether daddr {view.gateway_mac} {family} saddr {ranges([cidr], version)[0]}"
            lines.append(f"{match} {family} daddr != {beyond} ether daddr set {mac}")
        if self.routers:
            router, back = f"ether daddr {any_of(self.routers)}", f"ether daddr set {view.gateway_mac}"
            lines += _each(f"{router} ip daddr {{}} {back}", self.services, 4)
            lines += _each(f"{router} meta l4proto != 58 ip6 daddr {{}} {back}", self.services, 6)
            # who asked for an address that can move may be the router of any host
            everyone = "ether daddr set ff:ff:ff:ff:ff:ff"
            lines += _each(f"{router} arp operation reply arp saddr ip {{}} {everyone}", self.moving, 4)
            lines += _raw(f"{router} icmpv6 type nd-neighbor-advert {_TARGET}", self.moving, 6, everyone)
        return lines

    def _served_here(self) -> list[str]:
        """DHCP crosses a tunnel only where it is a tenant's own."""
        view = self.view
        four = ["ether type ip udp dport { 67, 68 } drop"] if any(subnet.dhcp for subnet in view.subnets) else []
        six = ["ether type ip6 udp dport { 546, 547 } drop"] if any(subnet.mode for subnet in view.subnets6) else []
        return four + six

    def _from_tunnel(self) -> list[str]:
        kinds = ((ARP_ACROSS, "arp"), (ND_ACROSS, "ip6")) if self.moving else ()
        from_guest = f"ip saddr != {{}} ether saddr != {self.view.gateway_mac}"
        return [
            *_each(f"{_IPV4_BUT_DHCP} {from_guest} accept", self.infrastructure, 4),
            *(f"ether type {as_} ether type set {kind} meta mark set {marks.QUESTION} accept" for as_, kind in kinds),
            *self._served_here(),
            *([f"ether saddr {any_of(self.routers)} accept"] if self.routers else []),
            *self._not_as_infrastructure(),
        ]

    def _to_tunnel(self) -> list[str]:
        view, across = self.view, f"ether type set {ARP_ACROSS}"
        return [
            f"ether saddr {view.gateway_mac} drop",
            f'iifname "{view.vxlan}" ether daddr != @ports_{self.word} drop',  # passed on is what follows a guest
            f"{_IPV4_BUT_DHCP} return",
            *_each("arp operation request arp daddr ip {} drop", self.infrastructure, 4),
            *self._served_here(),
            *_each(f"arp operation reply arp saddr ip {{}} {across}", self.moving, 4),
            *_each(f"arp daddr ip {{}} {across}", self.moving, 4),
            *_raw(f"icmpv6 type nd-neighbor-solicit {_TARGET}", self.moving, 6, f"ether type set {ND_ACROSS}"),
        ]

    def _to_metadata(self) -> list[str]:
        """On a physical network a guest sends it to a gateway that is not ours, unless our DHCP gave it a route."""
        return [f"ip daddr {METADATA} ether daddr set {self.view.gateway_mac}"] if self.view.segment else []

    def _from_wire(self) -> list[str]:
        return [*self._served_here(), *self._not_as_infrastructure()]

    def _to_wire(self) -> list[str]:
        """Nothing of the namespace or for it; and nothing that a host would take for a tunnel's, or for a lease."""
        return [
            f'iifname "{self.view.door}" drop',
            f"ether daddr {self.view.gateway_mac} drop",
            f"arp daddr ip {METADATA} drop",
            *_raw(f"icmpv6 type nd-neighbor-solicit {_TARGET}", self.services, 6, "drop"),
            *self._served_here(),
            f"udp dport {{ 68, {VXLAN_PORT} }} drop",
        ]

    def _always_sent(self) -> list[str]:
        """Whatever its rules, a guest finds its neighbours and reaches the services of its network."""
        lines = [
            "ether type arp return",
            *_each("ip daddr {} udp sport 68 udp dport 67 return", [*self.services, "255.255.255.255"], 4),
            f"ip daddr {METADATA} tcp dport 80 return",
            *_each(f"ip daddr {{}} {_DNS} dport 53 return", self.services, 4),
            *_each("ip daddr {} icmp type echo-request return", self.services, 4),
        ]
        six = [
            f"ip6 hoplimit 255 {_ND} return",
            "ip6 daddr ff02::1:2 udp sport 546 udp dport 547 return",
            f"ip6 daddr {METADATA6} tcp dport 80 return",
            *_each(f"ip6 daddr {{}} {_DNS} dport 53 return", self.services, 6),
            *_each("ip6 daddr {} icmpv6 type echo-request return", self.services, 6),
        ]
        return [*lines, *(six if self.six else []), "drop"]

    def _always_received(self) -> list[str]:
        door = f'iifname "{self.view.door}"'
        lines = [
            f"{door} ip saddr {METADATA} tcp sport 80 return",
            *_each(f"{door} ip saddr {{}} {_DNS} sport 53 return", self.services, 4),
            *_each("ip saddr {} icmp type echo-reply return", self.services, 4),
        ]
        six = [
            f"{door} ip6 saddr {METADATA6} tcp sport 80 return",
            *_each(f"{door} ip6 saddr {{}} {_DNS} sport 53 return", self.services, 6),
            *_each("ip6 saddr {} icmpv6 type echo-reply return", self.services, 6),
        ]
        return [*lines, *(six if self.six else []), "drop"]

    def _owned(self, port: Port) -> dict[str, list[str]]:
        """MAC -> the addresses and ranges that the port may use with it."""
        found = {port.mac.lower(): [*port.ipv4, *port.ipv6]}
        for pair in port.pairs:
            found.setdefault(pair.mac.lower(), []).append(pair.address)
        if self.six:
            return {mac: [*addresses, link_local(mac)] for mac, addresses in found.items()}
        return {mac: [one for one in addresses if ":" not in one] for mac, addresses in found.items()}

    def usual_addresses(self, port: Port) -> list[str]:
        """Return the IPv4 addresses that need no further anti-spoofing check together with the port's MAC address."""
        if port.pairs or port.mac.lower() in map(str.lower, (self.view.gateway_mac, *self.routers)):
            return []
        return [ip for ip in port.ipv4 if ip not in self.infrastructure]

    def usual(self, port: Port, rules: str) -> tuple[list[str], list[str]]:
        """A first line each way for most of a guest's frames, with what its other lines would make of them."""
        own = self.usual_addresses(port)
        onward = f"goto steering_{self.word}" if self.steering else "accept"
        sent = f"ether saddr {port.mac} ether type ip ip saddr {{}} ip protocol != icmp th sport != 67"
        received = f"ether daddr {port.mac} ether type ip ip daddr {{}}"
        return (
            _each(f"{sent} th dport != 67-68 {onward}", own, 4),
            _each(f"{received} th dport != 67-68 goto {rules}", own, 4),
        )

    def may_say(self, port: Port) -> list[str]:
        """Frames a guest may send: under its own MACs and addresses, ARP of IPv4 on Ethernet, and DHCP as a client
        that asks for itself and by no relay (hardware address, ciaddr and giaddr in the payload)."""
        owned = self._owned(port)
        every = [address for addresses in owned.values() for address in addresses]
        clients = ["0.0.0.0", *port.ipv4]  # noqa: S104
        numbers = any_of(f"{int(one.network_address):#x}" for ip in clients for one in ranges([ip], 4))
        asks = f"@th,64,24 0x010106 @th,160,32 {numbers} @th,256,32 0 @th,288,48 {_number(port.mac)}"
        errors = "icmp type { destination-unreachable, source-quench, time-exceeded, parameter-problem }"
        lines = [
            f"ether saddr != {any_of(owned)} drop",
            self._plain_frames(),
            f"ip saddr {any_of(clients)} udp sport 68 udp dport 67 {asks} accept",
            "udp dport { 67, 68 } drop",
            "udp sport 67 drop",
            "icmp type { redirect, router-advertisement } drop",
            # an error about a packet that was not sent to it: connection tracking would take it for the connection's
            _raw_outside(errors, "@th,192,32", every, 4),
            f"{errors} ip frag-off & 0x2000 != 0 drop",  # a first piece may end before that address
        ]
        if self.six:
            lines += [
                "ip6 hoplimit 255 exthdr frag exists drop",  # neighbour discovery in pieces would pass what follows
                "icmpv6 type { nd-router-advert, nd-redirect } drop",
                "ether type ip6 udp dport 546 drop",
                _raw_outside("icmpv6 type 1-4", "@th,256,128", every, 6),
                "icmpv6 type 1-4 exthdr frag exists drop",
                _raw_outside("icmpv6 type nd-neighbor-advert", _TARGET, every, 6),
                *_raw(f"ip6 saddr :: icmpv6 type nd-neighbor-solicit {_TARGET}", every, 6, "accept"),
                *_own_link_layer(owned),
            ]
        for mac, addresses in owned.items():
            arp = f"ether saddr {mac} arp htype 1 arp ptype ip arp hlen 6 arp plen 4 arp saddr ether {mac}"
            lines += _each(f"ether saddr {mac} ip saddr {{}} accept", addresses, 4)
            lines += _each(f"ether saddr {mac} ip6 saddr {{}} accept", addresses, 6)
            lines += _each(f"{arp} arp operation {{ request, reply }} arp saddr ip {{}} accept", addresses, 4)
            # whether an address is taken: asked of another's, it would say that it is (RFC 5227)
            lines += _each(f"{arp} arp operation request arp saddr ip 0.0.0.0 arp daddr ip {{}} accept", addresses, 4)
        return [*lines, "drop"]

    def may_hear(self, port: Port, rules: str) -> list[str]:
        """Frames that reach a guest: ARP and neighbour discovery, DHCP's answers to what it asked, and by the chain
        `rules` what is addressed to it or to a group."""
        view, owned = self.view, self._owned(port)
        every = [address for addresses in owned.values() for address in addresses]
        groups = ["224.0.0.0/4", "255.255.255.255", *(str(one.range.broadcast_address) for one in view.subnets)]
        to_it, to_all = f"ether daddr {any_of(owned)}", "meta pkttype { broadcast, multicast }"
        lines = [
            self._plain_frames(),
            f"ether type ip udp sport 67 udp dport 68 @th,288,48 {_number(port.mac)} return",
            "udp dport { 67, 68 } drop",
            *_each(f"{to_it} ip daddr {{}} goto {rules}", every, 4),
            "ether type arp return",
            *_each(f"{to_all} ip daddr {{}} goto {rules}", groups, 4),
        ]
        if self.six:
            server = f'iifname "{view.door}" ' if any(subnet.mode for subnet in view.subnets6) else ""
            lines += [
                f"meta mark {marks.QUESTION} return",
                "ip6 hoplimit 255 icmpv6 type { nd-router-advert, nd-neighbor-solicit, nd-neighbor-advert } return",
                f"{server}ip6 daddr {link_local(port.mac)} udp sport 547 udp dport 546 return",
                "ether type ip6 udp dport { 546, 547 } drop",
                *_each(f"{to_it} ip6 daddr {{}} goto {rules}", every, 6),
                f"{to_all} ip6 daddr ff00::/8 goto {rules}",
            ]
        return [*lines, "drop"]

    def _plain_frames(self) -> str:
        """Newer kernels let these rules read the packet inside of a PPPoE frame, which connection tracking does not."""
        return f"ether type != {{ ip, arp{', ip6' if self.six else ''} }} drop"


def _not_as_another_port(table: Table, network: _Network, port: Port) -> list[str]:
    """Return the rules that keep an allowed address range from covering the fixed IPs of other ports.

    Otherwise the port could pose as a member of a remote group, or open a connection in a neighbour's name and send
    "replies" through that neighbour's security groups. A pair of exactly one address still allows that address.
    """
    lines = []
    for version, sources in ((4, ("ip saddr", "arp saddr ip")), (6, ("ip6 saddr",))):
        pairs = [one for pair in port.pairs for one in ranges([pair.address], version)]
        if all(one.num_addresses == 1 for one in pairs):
            continue
        name = f"fixed{version}_{network.word}"
        if name not in table.sets:
            fixed = (ip_address(ip) for one in network.view.neighbours for ip in one.addresses)
            table.sets[name] = Set.of(f"type ipv{version}_addr", (str(ip) for ip in fixed if ip.version == version))
        own = ranges([*port.ipv4, *port.ipv6, *(str(one) for one in pairs if one.num_addresses == 1)], version)
        for source in sources:
            lines.append(f"{source} @{name} {source} != {any_of(own)} drop" if own else f"{source} @{name} drop")
    return lines


def _own_link_layer(macs: Iterable[str]) -> list[str]:
    """Neighbour discovery has one option at most, with one of these MACs: DHCPv6 knows its clients by that."""
    others = " ".join(f"{{0}} != {_number(mac)}" for mac in macs)
    lines = [f"{_ND} ip6 nexthdr != 58 drop"]
    for kinds, size in (("nd-router-solicit", 8), ("{ nd-neighbor-solicit, nd-neighbor-advert }", 24)):
        lines.append(f"icmpv6 type {kinds} ip6 length > {size + 8} drop")
        lines.append(f"icmpv6 type {kinds} {others.format(f'@th,{8 * (size + 2)},48')} drop")
    return lines


def _metadata_by_port(port: Port, service: str, guest: str) -> list[str]:
    """The metadata service knows a guest by its address: one that may use others has its own there and no other."""
    four = f" ip {guest} != {any_of(port.ipv4)}" if port.ipv4 else ""
    six = any_of([link_local(port.mac), *port.ipv6])
    return [
        f"ip {service} {METADATA}{four} meta l4proto tcp drop",
        f"ip6 {service} {METADATA6} ip6 {guest} != {six} meta l4proto tcp drop",
    ]


def _each(line: str, addresses: Iterable[str], version: int) -> list[str]:
    """The line with those of that family in place of "{}"; none where there are none."""
    operand = _operand(tuple(addresses), version)
    return [line.replace("{}", operand)] if operand else []


@lru_cache(maxsize=4096)  # Each change of a network writes the rules of all its ports again.
def _operand(addresses: tuple[str, ...], version: int) -> str:
    found = ranges(addresses, version)
    return any_of(one if one.num_addresses > 1 else one[0] for one in found) if found else ""


def _spans(addresses: Iterable[str], version: int) -> list[str]:
    """For an address that nft reads as a number, since it has no name for its place."""
    ends = ((int(one[0]), int(one[-1])) for one in ranges(addresses, version))
    return [f"{first:#x}" if first == last else f"{first:#x}-{last:#x}" for first, last in ends]


def _raw(match: str, addresses: Iterable[str], version: int, then: str) -> list[str]:
    return [f"{match} {span} {then}" for span in _spans(addresses, version)]


def _raw_outside(match: str, place: str, addresses: Iterable[str], version: int) -> str:
    return " ".join([match, *(f"{place} != {span}" for span in _spans(addresses, version)), "drop"])


def _number(mac: str) -> str:
    return f"0x{mac.replace(':', '').lower()}"
