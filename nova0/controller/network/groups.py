"""Security groups: the default one of a project, finding by name, and rules compiled for a host."""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache
from ipaddress import ip_network
from socket import AF_INET, AF_INET6, inet_pton
from typing import Any

from nova0.controller import errors
from nova0.controller.db.base_table import placeholders
from nova0.controller.db.network_tables import AddressGroupRow, DefaultRuleRow, SecurityGroupRow, SecurityGroupRuleRow
from nova0.controller.network import revision
from nova0.objects.network.topology import Rule

DEFAULT = "default"
PARENT = "PARENT"  # as the remote group of a default rule: the group that gets the rule
COPIED = ("description", "direction", "ethertype", "protocol", "port_range_min", "port_range_max", "remote_ip_prefix")
AT_ONCE = 500  # groups read in one statement, which SQLite bounds


@lru_cache(4096)
def network_of(prefix: str) -> str:
    """10.0.0.0/24 for 10.0.0.5/24, as which a rule may keep it."""
    return str(ip_network(prefix, strict=False))


def remote_of(text: str) -> str:
    """An address or a range as hosts get it: without host bits, and a single address without a length."""
    return _bare(network_of(text))


def _bare(cidr: str) -> str:
    return cidr.removesuffix("/128" if ":" in cidr else "/32")


def default_group(project_id: str) -> SecurityGroupRow:
    """The project's `default`, made on first use: unless an admin says otherwise, all egress, ingress from itself."""
    rows = SecurityGroupRow.where("name = ? AND project_id = ?", DEFAULT, project_id)
    return rows[0] if rows else make(name=DEFAULT, project_id=project_id, description="Default security group")


def make(ethertypes: tuple[str, ...] | None = None, **values: Any) -> SecurityGroupRow:
    """Create a group with the default rules for its kind, or with those of them that have these ethertypes."""
    row = SecurityGroupRow.create(**values)
    for rule in DefaultRuleRow.where("used_in_default_sg" if row.name == DEFAULT else "used_in_non_default_sg"):
        if ethertypes and rule.ethertype not in ethertypes:
            continue
        SecurityGroupRuleRow.create(
            security_group_id=row.id,
            project_id=row.project_id,
            remote_group_id=row.id if rule.remote_group_id == PARENT else None,
            **{name: getattr(rule, name) for name in COPIED},
        )
    return row


def ids_of(names_or_ids: list[str], project_id: str) -> list[str]:
    """Ids of groups named in a request; none named: the default group. ApiError 400 unknown, 409 ambiguous."""
    if not names_or_ids:
        return [default_group(project_id).id]
    found = []
    for wanted in names_or_ids:
        if wanted == DEFAULT:
            found.append(default_group(project_id).id)
            continue
        rows = SecurityGroupRow.where("(id = ? OR name = ?) AND project_id = ?", wanted, wanted, project_id)
        exact = [row for row in rows if row.id == wanted] or rows
        if not exact:
            raise errors.BadRequest(f"Security group {wanted} not found for project {project_id}.")
        if len(exact) > 1:
            raise errors.Conflict(f"Multiple security groups found matching '{wanted}'. Use an ID to be more specific.")
        found.append(exact[0].id)
    check_alike(found)
    return list(dict.fromkeys(found))


def check_alike(group_ids: list[str]) -> None:
    """Of one port. ApiError 409 where some keep track of connections and some don't."""
    if len(group_ids) > 1 and 0 < len(_stateless(group_ids)) < len(set(group_ids)):
        raise errors.Conflict(
            "Cannot apply both stateful and stateless security groups on the same port at the same time.",
            "SecurityGroupConflict",
        )


def _stateless(group_ids: list[str]) -> set[str]:
    rows = SecurityGroupRow.where(f'NOT "stateful" AND "id" IN {placeholders(len(group_ids))}', *group_ids)
    return {row.id for row in rows}


def _outermost(remotes: Iterable[str]) -> tuple[str, ...]:
    """Each once, and none that lies in another: a set of ranges in the kernel takes no overlaps. Neighbours are not
    merged, so that a member that comes or goes is one element."""
    each = sorted(set(remotes))
    if not any("/" in one for one in each):
        return tuple(each)
    kept, reached = [], (0, 0)
    for bits, first, length, one in sorted(map(_span, each)):
        if (bits, first) >= reached:
            kept.append(one)
            reached = (bits, first + (1 << bits - length))
    return tuple(kept)


def _span(remote: str) -> tuple[int, int, int, str]:
    """The bits of its family, its first address, the length of its prefix, and itself."""
    address, _, length = remote.partition("/")
    family, bits = (AF_INET6, 128) if ":" in address else (AF_INET, 32)
    return bits, int.from_bytes(inet_pton(family, address)), int(length or bits), remote


class Compiler:
    """Rules of groups as hosts need them. Those named at first are read together; it keeps what it read, so that
    one serves a whole view, and ports of the same groups share one tuple of rules.

    Without `remote_groups`, it omits the rules that name a security group, whose size grows with that group."""

    def __init__(self, group_ids: Iterable[str] = (), *, remote_groups: bool = True) -> None:
        self._remote_groups = remote_groups
        self._rules: dict[str, tuple[Rule, ...]] = {}
        self._whole: dict[tuple[str, ...], tuple[Rule, ...]] = {}
        self._members: dict[str, tuple[str, ...]] = {}
        self._stateless: set[str] = set()
        self._read(group_ids)

    def is_stateful(self, group_ids: list[str]) -> bool:
        """Of groups that it has read."""
        return self._stateless.isdisjoint(group_ids)

    def rules(self, group_ids: list[str]) -> tuple[Rule, ...]:
        key = tuple(group_ids)
        if key not in self._whole:
            self._read(group_ids)
            self._whole[key] = tuple(rule for group_id in group_ids for rule in self._rules[group_id])
        return self._whole[key]

    def _read(self, group_ids: Iterable[str]) -> None:
        new = [group_id for group_id in dict.fromkeys(group_ids) if group_id not in self._rules]
        for start in range(0, len(new), AT_ONCE):
            some = new[start : start + AT_ONCE]
            rows = SecurityGroupRuleRow.where(f"security_group_id IN {placeholders(len(some))} ORDER BY id", *some)
            rows = [row for row in rows if self._remote_groups or not row.remote_group_id]
            self._read_members(rows)
            self._stateless |= _stateless(some)
            self._rules |= {group_id: () for group_id in some}
            for row in rows:
                self._rules[row.security_group_id] += (self._compiled(row),)

    def _read_members(self, rules: list[SecurityGroupRuleRow]) -> None:
        """Pairs of members count, but none of all addresses: it would open every port that trusts the group."""
        remote = {rule.remote_group_id for rule in rules if rule.remote_group_id} - self._members.keys()
        found = revision.addresses_in(remote) if remote else {}
        for group_id, address in revision.pairs_in(remote) if remote else ():
            if not address.endswith("/0"):
                found[group_id].append(remote_of(address))
        named = {rule.remote_address_group_id for rule in rules if rule.remote_address_group_id} - self._members.keys()
        for row in AddressGroupRow.select().where(AddressGroupRow.id.in_(named)) if named else ():
            found[row.id] = [_bare(one) for one in row.addresses]
        self._members |= {group_id: _outermost(members) for group_id, members in found.items()}

    def _compiled(self, row: SecurityGroupRuleRow) -> Rule:
        remotes: tuple[str, ...] = ()
        remote_id = row.remote_group_id or row.remote_address_group_id
        if remote_id:
            six = row.ethertype == "IPv6"
            remotes = tuple(one for one in self._members.get(remote_id, ()) if (":" in one) is six)
        elif row.remote_ip_prefix:
            remotes = (network_of(row.remote_ip_prefix),)
        return Rule(
            direction=row.direction,
            ethertype=row.ethertype,
            protocol=row.protocol,
            port_min=row.port_range_min,
            port_max=row.port_range_max,
            remotes=remotes,
            any_remote=not remote_id and not row.remote_ip_prefix,
            remote_id=remote_id,
        )
