"""Tables of nftables as values, and the text that makes one state of them out of another, in one transaction."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable
from dataclasses import dataclass, field

from nova0.host.network import links
from nova0.host.network.requirements import ENVIRONMENT
from nova0.objects.errors import NetworkError
from nova0.objects.fields import holds_control
from nova0.system import programs

NAMESPACE_TABLE = "nova0"  # in the namespace of each network and router
_FAMILIES = ("bridge", "inet", "ip", "netdev")  # Release 0.2.0 has a netdev table, which an upgrade must delete.
Range = ipaddress.IPv4Network | ipaddress.IPv6Network


@dataclass(frozen=True)
class Set:
    """A named set, or a map where `declaration` has a colon; then an element is "KEY : VALUE"."""

    declaration: str
    elements: frozenset[str] = frozenset()

    @classmethod
    def of(cls, declaration: str, elements: Iterable[str]) -> Set:
        return cls(declaration, frozenset(elements))


@dataclass
class Table:
    """A chain is its lines; the first of a base chain names its hook and ends with a semicolon."""

    sets: dict[str, Set] = field(default_factory=dict)
    chains: dict[str, list[str]] = field(default_factory=dict)

    def add(self, other: Table) -> None:
        """Take up the chains and sets of a part. Sets of one name are joined."""
        self.chains |= other.chains
        for name, part in other.sets.items():
            known = self.sets.get(name)
            self.sets[name] = Set(part.declaration, known.elements | part.elements) if known else part


Ruleset = dict[str, Table]  # by family


def table_name(cluster_id: str) -> str:
    return "nova0_" + re.sub(r"[^a-z0-9]", "", cluster_id.lower())[:12]


def hook(kind: str, name: str, priority: str | int, policy: str = "accept") -> str:
    """The first line of a base chain."""
    return f"type {kind} hook {name} priority {priority}; policy {policy};"


def any_of(values: Iterable[object]) -> str:
    """One value is compared, which is loaded and run faster than a set of one."""
    found = list(dict.fromkeys(map(str, values)))
    return found[0] if len(found) == 1 else f"{{ {', '.join(found)} }}"


def ranges(texts: Iterable[str], version: int) -> list[Range]:
    """The addresses and ranges of that family, joined where they overlap: nft takes none that do. Raises
    NetworkError."""
    try:
        found = [ipaddress.ip_network(text, strict=False) for text in texts if (":" in text) == (version == 6)]
    except ValueError as error:
        raise NetworkError(f"refusing to load a firewall rule with an invalid address: {error!s:.200}") from None
    return list(ipaddress.collapse_addresses(found))  # type: ignore[type-var]


def whole(name: str, ruleset: Ruleset) -> str:
    """The text that replaces whatever tables of that name there are (`add` first, so that deleting never fails)."""
    gone = "".join(f"add table {family} {name}\ndelete table {family} {name}\n" for family in _FAMILIES)
    return gone + changes(name, {}, ruleset)


def changes(name: str, old: Ruleset, new: Ruleset) -> str:
    """The text that makes `new` where `old` is loaded, which has no other families: sets change by elements, and
    chains that stay are not touched. Raises NetworkError for a value that would be more than one line."""
    lines = []
    for family, table in new.items():
        where = f"{family} {name}"
        lines += [] if family in old else [f"add table {where}"]
        lines += _changes(where, old.get(family, Table()), table)
    for line in lines:
        if holds_control(line) or "#" in line:
            raise NetworkError(f"refusing to load a firewall rule with invalid characters: {line!r:.200}")
    return "".join(f"{line}\n" for line in lines)


def _changes(where: str, old: Table, new: Table) -> list[str]:
    lines, rules = [], []
    for name, chain in new.chains.items():
        if old.chains.get(name) != chain:
            base = bool(chain) and chain[0].endswith(";")
            made = f"add chain {where} {name}" + (f" {{ {chain[0]} }}" if base else "")
            lines.append(f"flush chain {where} {name}" if name in old.chains else made)
            rules += [f"add rule {where} {name} {rule}" for rule in chain[base:]]
    for name, wanted in new.sets.items():
        if old.sets.get(name) != wanted:
            lines += _elements(f"{where} {name}", old.sets.get(name), wanted)
    gone = [name for name in old.chains if name not in new.chains]
    lines += [*rules, *(f"flush chain {where} {name}" for name in gone)]
    lines += [f"delete {_kind(one)} {where} {name}" for name, one in old.sets.items() if name not in new.sets]
    return lines + [f"delete chain {where} {name}" for name in gone]


def _elements(where: str, known: Set | None, wanted: Set) -> list[str]:
    lines, there = [], known.elements if known else frozenset()
    if known is None:
        lines.append(f"add {_kind(wanted)} {where} {{ {wanted.declaration}; }}")
    elif "interval" in wanted.declaration:  # nft 1.0 can't add a range over one that the same transaction deletes
        lines, there = [f"flush set {where}"], frozenset()
    if gone := there - wanted.elements:
        lines.append(f"delete element {where} {{ {', '.join(sorted(one.partition(' : ')[0] for one in gone))} }}")
    if come := wanted.elements - there:
        lines.append(f"add element {where} {{ {', '.join(sorted(come))} }}")
    return lines


def _kind(one: Set) -> str:
    return "map" if " : " in one.declaration else "set"


def load(host: str, text: str, inside: str = "") -> None:
    """One transaction: all of it or, with NetworkError, nothing. `inside`: path of a namespace."""
    if not text:
        return
    try:
        done = programs.run([*links.entering(inside), "nft", "-f", "-"], text, env=ENVIRONMENT)
    except FileNotFoundError as error:
        raise NetworkError(f"{host}: loading the firewall rules: nft was not found: install nftables") from error
    if done.returncode:
        words = " ".join(done.stderr.split())[:300]
        remedy = ": run as root" if "not permitted" in words else ""
        raise NetworkError(f"{host}: loading the firewall rules: {words}{remedy}")


def loaded(cluster_id: str) -> bool:
    """Whether the host's tables are there (another program may have flushed them)."""
    lines = set(programs.run(["nft", "list", "tables"], env=ENVIRONMENT).stdout.split("\n"))
    name = table_name(cluster_id)
    return f"table bridge {name}" in lines and bool({f"table inet {name}", f"table ip {name}"} & lines)


def forget_connections(*which: str, inside: str = "") -> None:
    """Delete what connection tracking knows of those that the options of conntrack(8) name; of all without any."""
    programs.run([*links.entering(inside), "conntrack", "-D" if which else "-F", *which], env=ENVIRONMENT)
