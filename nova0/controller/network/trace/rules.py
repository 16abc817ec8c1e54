"""A packet, and the rules of a port as the host's firewall applies them to it."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace
from ipaddress import ip_network

from nova0.objects.network.topology import PROTOCOLS, WITH_PORTS, Port, Rule, protocol_of

EPHEMERAL = (32768, 60999)  # the ports that Linux calls from
_ECHO = {1: (8, 0), 58: (128, 129)}  # the types of a ping and of its answer
_NAMES = {number: name for name, number in reversed(PROTOCOLS.items())}


@dataclass(frozen=True, kw_only=True)
class Packet:
    """The first of a connection, or the answer to it; of ICMP a ping. `port`: the one that was called. `source` is a
    range where the address is not known exactly."""

    source: str
    destination: str
    protocol: int
    port: int | None = None
    is_answer: bool = False

    @property
    def ethertype(self) -> str:
        return "IPv6" if ":" in self.destination else "IPv4"

    @property
    def is_ping(self) -> bool:
        return self.protocol == (58 if ":" in self.destination else 1)

    @property
    def name(self) -> str:
        """Of its protocol, as rules take it."""
        return _NAMES.get(self.protocol, str(self.protocol))

    @property
    def ports(self) -> tuple[int, int] | None:
        """The least and the greatest that it may be sent to."""
        return None if self.port is None else EPHEMERAL if self.is_answer else (self.port, self.port)

    def answer(self) -> Packet:
        return replace(self, source=self.destination, destination=self.source, is_answer=True)

    def remote(self, direction: str) -> str:
        return self.destination if direction == "egress" else self.source


def within(address: str, ranges: Iterable[str]) -> bool:
    """Whether an address, or all of a range, lies in one of these."""
    own = ip_network(address, strict=False)
    alike = (ip_network(one, strict=False) for one in ranges if (":" in one) == (":" in address))
    return any(own[0] in one and own[-1] in one for one in alike)


def allowing(port: Port, direction: str, packet: Packet) -> Rule | None:
    """The first of its rules that allows the packet."""
    for rule in port.rules:
        applies = (rule.direction, rule.ethertype) == (direction, packet.ethertype) and _takes_kind(rule, packet)
        if applies and (rule.any_remote or within(packet.remote(direction), rule.remotes)):
            return rule
    return None


def _takes_kind(rule: Rule, packet: Packet) -> bool:
    number, first, last = protocol_of(rule), rule.port_min, rule.port_max
    if number != packet.protocol:
        return number is None
    if first is not None and packet.is_ping:
        return first == _ECHO[number][packet.is_answer] and not last
    if first is not None and packet.ports:
        return first <= packet.ports[0] and packet.ports[1] <= (first if last is None else last)
    return True


def described(rule: Rule) -> str:
    """Such as "ingress IPv4 tcp port 22 from anywhere"."""
    words, first, last = [rule.direction, rule.ethertype, rule.protocol or "any protocol"], rule.port_min, rule.port_max
    if first is not None and protocol_of(rule) in WITH_PORTS:
        words.append(f"port {first}" if last in (None, first) else f"ports {first}-{last}")
    elif first is not None:
        words.append(f"type {first}")
    group = f"the members of group {rule.remote_id}" if rule.remote_id else ", ".join(rule.remotes)
    return " ".join([*words, "to" if rule.direction == "egress" else "from", "anywhere" if rule.any_remote else group])


def command(port: Port, group_id: str | None, direction: str, packet: Packet, remote: str) -> str:
    """What a person types to have the packet allowed. `group_id`: one of the port's, None where it has none."""
    words = [f"openstack security group rule create --{direction}"]
    words += ["--ethertype IPv6"] if packet.ethertype == "IPv6" else []
    words += [f"--protocol {'ipv6-icmp' if packet.protocol == 58 else packet.name}"]
    if packet.ports:
        words.append("--dst-port " + ":".join(map(str, dict.fromkeys(packet.ports))))
    words += [f"--remote-ip {ip_network(remote, strict=False)}", group_id or "GROUP"]
    return " ".join(words) + ("" if group_id else f" && openstack port set --security-group GROUP {port.id}")
