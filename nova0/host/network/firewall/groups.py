"""Security groups as chains of the bridge family.

Every packet is judged by the rules of this moment: a reply by those that would let its connection begin. So a rule
that is removed cuts its connections with their next packet, and no change cuts another. The members of a remote
group are elements of a hashed set.
"""

from __future__ import annotations

import socket

from nova0.host.network.firewall import marks
from nova0.host.network.firewall.nft import Set, Table, any_of, ranges
from nova0.objects.network.topology import WITH_PORTS, Port, Rule, protocol_of

_ANSWERS = {"icmp": {8: 0, 13: 14, 15: 16, 17: 18}, "icmpv6": {128: 129, 139: 140}}  # types, by that of the request


class Groups:
    """The chains and sets of one network's ports, made into `table`; ports of the same rules share them. What no rule
    allows goes on to the chains `may_send_WORD` and `may_receive_WORD`.

    A chain's name does not depend on its rules, so a changed rule leaves the chains of the ports as they are."""

    def __init__(self, table: Table, word: str) -> None:
        self._table, self._word = table, word
        self._by_identity: dict[tuple[int, bool], tuple[str, str]] = {}  # This avoids hashing all remote addresses.
        self._by_value: dict[tuple[tuple[Rule, ...], bool], tuple[str, str]] = {}

    def chains(self, port: Port) -> tuple[str, str]:
        """Names of those that judge what the port sends, and what it receives. They return what they allow."""
        identity, value = (id(port.rules), port.stateful), (port.rules, port.stateful)
        if identity not in self._by_identity:
            if value not in self._by_value:
                self._by_value[value] = (self._chain(port, "send", "egress"), self._chain(port, "receive", "ingress"))
            self._by_identity[identity] = self._by_value[value]
        return self._by_identity[identity]

    def _chain(self, port: Port, verb: str, direction: str) -> str:
        side, rest = "daddr" if direction == "egress" else "saddr", f"goto may_{verb}_{self._word}"
        lines = [line for rule in port.rules if rule.direction == direction for line in self.allowing(rule, side)]
        if port.stateful:
            other_way = [rule for rule in port.rules if rule.direction != direction]
            replies = [line for rule in other_way for line in self.allowing(rule, side, reply=True)]
            reply = self._named(f"{verb}_reply", [*replies, rest])
            verdicts = f"{marks.REPLY} : goto {reply}, {marks.RELATED} : return, {marks.INVALID} : drop"
            if direction == "egress":  # The guest chooses its ports, so the segment must pass the egress rules too.
                verdicts += f", {marks.LIKELY_REPLY} : jump {reply}"
            lines.insert(0, f"meta mark != 0 meta mark vmap {{ {verdicts} }}")
        return self._named(verb, [*lines, rest])

    def _named(self, kind: str, lines: list[str]) -> str:
        name = f"{kind}_{self._word}_{len(self._by_value)}"
        self._table.chains[name] = list(dict.fromkeys(lines))
        return name

    def allowing(self, rule: Rule, side: str, reply: bool = False) -> list[str]:
        """The lines of one rule. `side`: which of the packet's addresses is the other end's."""
        family = "ip" if rule.ethertype == "IPv4" else "ip6"
        kinds = _kinds(rule, reply)
        if kinds is None:
            return []
        ends = [""] if rule.any_remote else [f"{family} {side} {remote}" for remote in self._remotes(rule)]
        return [" ".join(filter(None, [f"ether type {family}", end, kinds, "return"])) for end in ends]

    def _remotes(self, rule: Rule) -> list[str]:
        version = 4 if rule.ethertype == "IPv4" else 6
        if rule.remote_id is None:
            found = ranges(rule.remotes, version)
            return [any_of(found)] if found else []
        name = f"members{version}_{self._word}_{rule.remote_id.replace('-', '')}"
        if name not in self._table.sets:
            single = [one for one in rule.remotes if "/" not in one and (":" in one) == (version == 6)]
            self._table.sets[name] = Set.of(f"type ipv{version}_addr", single if version == 4 else map(_short, single))
            if wide := ranges((one for one in rule.remotes if "/" in one), version):
                self._table.sets[f"{name}_ranges"] = Set.of(f"type ipv{version}_addr; flags interval", map(str, wide))
        return [f"@{one}" for one in (name, f"{name}_ranges") if one in self._table.sets]


def _short(address: str) -> str:
    """An IPv6 address in its one spelling: two of the same would be one element."""
    return socket.inet_ntop(socket.AF_INET6, socket.inet_pton(socket.AF_INET6, address))


def _kinds(rule: Rule, reply: bool) -> str | None:
    """The match of its protocol and ports; None where there are no such packets: what nft refuses would take the
    rules of every guest here with it."""
    number, first, last = protocol_of(rule), rule.port_min, rule.port_max
    if number is None:
        return ""
    if number < 0:
        return None
    if first is not None and number == (1 if rule.ethertype == "IPv4" else 58):
        icmp = "icmp" if number == 1 else "icmpv6"
        if reply:
            return f"{icmp} type {_ANSWERS[icmp][first]}" if first in _ANSWERS[icmp] else None
        if max(first, last or 0) > 255:
            return None
        return f"{icmp} type {first}" + (f" {icmp} code {last}" if last is not None else "")
    if first is not None and number in WITH_PORTS:
        if last is not None and last < first:
            return None
        ports = f"{first}-{last}" if last not in (None, first) else str(first)
        return f"meta l4proto {number} th {'sport' if reply else 'dport'} {ports}"
    return f"meta l4proto {number}"
