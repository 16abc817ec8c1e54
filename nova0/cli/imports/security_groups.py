"""Copies security groups with the groups that their rules refer to. It never changes a group of the destination.

A copy's description ends with the ID of its original, so servers that shared a group in the source share its copy.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from nova0.cli.cloud.cloud import Cloud, NotFound
from nova0.cli.failure import Failure
from nova0.cli.imports import resources
from nova0.cli.imports.journal import Journal

MAX_GROUPS = 100
_MARK = "Imported from group "
_MATCH = (
    "direction", "ethertype", "protocol", "port_range_min", "port_range_max", "remote_ip_prefix", "remote_group_id",
)  # fmt: skip


@dataclass
class Group:
    name: str
    rules: list[dict[str, Any]]
    description: str = ""
    stateful: bool = True


def read(source: Cloud, ids: list[str], omitted: list[str]) -> dict[str, Group]:
    """Return these groups and all that they refer to, by ID. Append the rules that cannot be copied to `omitted`."""
    groups: dict[str, Group] = {}
    pending = list(ids)
    for id in pending:
        if len(pending) > MAX_GROUPS:
            raise Failure(f"the server's rules refer to more than {MAX_GROUPS} security groups: use --network none")
        try:
            found = source.get("network", f"/security-groups/{id}")["security_group"]
        except NotFound:
            omitted.append(f"the security group {id}, which you cannot read, and the rules that refer to it")
            continue
        rules = [one for rule in found["security_group_rules"] for one in _expanded(source, rule, omitted)]
        groups[id] = Group(found["name"], rules, found.get("description") or "", found.get("stateful", True))
        pending += {rule.get("remote_group_id") or id for rule in rules} - set(pending)
    for id, group in groups.items():
        group.rules = [rule for rule in group.rules if (rule.get("remote_group_id") or id) in groups]
    return groups


def _expanded(source: Cloud, rule: dict[str, Any], omitted: list[str]) -> list[dict[str, Any]]:
    """Replace a rule for an address group with one rule for each address."""
    plain = {key: rule[key] for key in (*_MATCH, "description") if rule.get(key) is not None}
    if not (id := rule.get("remote_address_group_id")):
        return [plain]
    try:
        addresses = source.get("network", f"/address-groups/{id}")["address_group"]["addresses"]
    except NotFound:
        omitted.append(f"the rule {rule['id']}, whose address group you cannot read")
        return []
    return [plain | {"remote_ip_prefix": one} for one in addresses if (":" in one) == (rule["ethertype"] == "IPv6")]


def _listed(cloud: Cloud) -> list[dict[str, Any]]:
    return list(cloud.pages("network", "/security-groups", "security_groups", project_id=cloud.project_id))


def _copies(groups: list[dict[str, Any]]) -> dict[str, dict[str, Any]]:
    return {one["description"].rpartition(_MARK)[2]: one for one in groups if _MARK in (one["description"] or "")}


def _match(rule: dict[str, Any]) -> tuple[Any, ...]:
    """Return a key that is equal for rules that this cloud treats as duplicates."""
    from nova0.controller.errors import BadRequest  # These modules load slowly, and a file's import needs neither.
    from nova0.controller.network.service import rule_checks

    given: dict[str, Any] = {key: rule.get(key) for key in _MATCH}
    try:
        return rule_checks.match_key(rule_checks.columns(rule_checks.RuleAttributes(**given)))
    except BadRequest:
        return tuple(given.values())


def copy(cloud: Cloud, journal: Journal, groups: dict[str, Group], suffix: str) -> tuple[dict[str, str], list[str]]:
    """Return the ID of each group's copy, and the rules that were not copied. A name that is taken gets `suffix`."""
    existing = _listed(cloud)
    copies, taken, omitted = _copies(existing), {"default", *(one["name"] for one in existing)}, []
    journal.record.groups |= groups.keys() - copies.keys()
    journal.save()
    for id in sorted(groups.keys() - copies.keys()):
        group = groups[id]
        names = (group.name, f"{group.name[:200]}-{suffix[:50]}")
        taken.add(name := next((one for one in names if one not in taken), f"{group.name[:200]}-{id}"))
        description = f"{group.description[:190]} {_MARK}{id}".strip()
        body = {"security_group": {"name": name, "description": description, "stateful": group.stateful}}
        copies[id] = resources.create(cloud, "network", "/security-groups", body)["security_group"]
    ids = {id: copies[id]["id"] for id in groups}
    for id, group in groups.items():
        rules = [
            rule | ({"remote_group_id": ids[rule["remote_group_id"]]} if "remote_group_id" in rule else {})
            for rule in group.rules
        ]
        wanted = {_match(rule): rule for rule in rules}
        present = {_match(rule): rule for rule in copies[id]["security_group_rules"]}
        if wanted.keys() == present.keys():
            continue
        if id not in journal.record.groups or _has_ports(cloud, ids[id]):
            omitted.append(f"the rules of {group.name}, because its earlier copy {copies[id]['name']} has other rules")
            continue
        for match in present.keys() - wanted.keys():  # A new group allows all egress.
            cloud.delete("network", f"/security-group-rules/{present[match]['id']}")
        for match in wanted.keys() - present.keys():
            body = {"security_group_rule": wanted[match] | {"security_group_id": ids[id]}}
            if refusal := resources.refusal(cloud, "POST", "network", "/security-group-rules", json=body):
                omitted.append(f"the rule `{' '.join(map(str, filter(None, match)))}` of {group.name} ({refusal})")
    return ids, omitted


def _has_ports(cloud: Cloud, group_id: str) -> bool:
    return any(group_id in port["security_groups"] for port in cloud.pages("network", "/ports", "ports"))


def discard(cloud: Cloud, source_ids: set[str]) -> None:
    """Delete the copies of these groups, except those that a port or a remaining group has begun to use."""
    existing = _listed(cloud)
    unused = {one["id"] for id, one in _copies(existing).items() if id in source_ids}
    unused = {id for id in unused if not _has_ports(cloud, id)}
    references = [(one["id"], rule["remote_group_id"]) for one in existing for rule in one["security_group_rules"]]
    while needed := {remote for id, remote in references if id not in unused and remote in unused}:
        unused -= needed
    for id in unused:
        resources.delete(cloud, "network", f"/security-groups/{id}")
