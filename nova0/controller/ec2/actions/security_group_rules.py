"""The rules of security groups."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Any

from msgspec import structs

from nova0.controller.db.network_tables import SecurityGroupRow, SecurityGroupRuleRow
from nova0.controller.ec2 import kinds, permissions
from nova0.controller.ec2.account import Account, Item, invalid, missing, unsupported
from nova0.controller.ec2.actions import security_groups, tags
from nova0.controller.ec2.filters import Query
from nova0.controller.ec2.kinds import GROUP, RULE
from nova0.controller.ec2.permissions import RuleSpec
from nova0.controller.ec2.registry import action
from nova0.controller.errors import AwsError
from nova0.controller.network.service import rule_checks
from nova0.controller.network.service import security_group_rules as service

_CREATE, _DELETE = "network POST /security-group-rules", "network DELETE /security-group-rules/{id}"
_PEERS = {
    "CidrIpv4": ("IpRanges", "CidrIp"),
    "CidrIpv6": ("Ipv6Ranges", "CidrIpv6"),
    "ReferencedGroupId": ("UserIdGroupPairs", "GroupId"),
}
_MEMBERS = {
    "IpPermissions": "IpProtocol FromPort ToPort IpRanges Ipv6Ranges UserIdGroupPairs",
    "IpPermissions.UserIdGroupPairs": "GroupId GroupName UserId VpcId Description",
}


@action(_CREATE, members=_MEMBERS)
def authorize_security_group_ingress(
    account: Account,
    group_id: str = "",
    group_name: str = "",
    ip_permissions: Sequence[Item] = (),
    ip_protocol: str = "",
    from_port: int | None = None,
    to_port: int | None = None,
    cidr_ip: str = "",
    source_security_group_name: str = "",
    source_security_group_owner_id: str = "",
    tag_specifications: Sequence[Item] = (),
) -> Item:
    group = security_groups.get(account, group_id, group_name)
    _check_owner(account, source_security_group_owner_id)
    wanted = [*ip_permissions, *_flat(ip_protocol, from_port, to_port, cidr_ip, source_security_group_name)]
    return _authorize(account, group, "ingress", wanted, tag_specifications)


@action(_CREATE, members=_MEMBERS)
def authorize_security_group_egress(
    account: Account, group_id: str, ip_permissions: list[Item], tag_specifications: Sequence[Item] = ()
) -> Item:
    return _authorize(account, account.get(GROUP, group_id), "egress", ip_permissions, tag_specifications)


@action(_DELETE, members=_MEMBERS)
def revoke_security_group_ingress(
    account: Account,
    group_id: str = "",
    group_name: str = "",
    ip_permissions: Sequence[Item] = (),
    ip_protocol: str = "",
    from_port: int | None = None,
    to_port: int | None = None,
    cidr_ip: str = "",
    source_security_group_name: str = "",
    source_security_group_owner_id: str = "",
    security_group_rule_ids: Sequence[str] = (),
) -> Item:
    group = security_groups.get(account, group_id, group_name)
    _check_owner(account, source_security_group_owner_id)
    wanted = [*ip_permissions, *_flat(ip_protocol, from_port, to_port, cidr_ip, source_security_group_name)]
    return _revoke(account, group, "ingress", wanted, security_group_rule_ids)


@action(_DELETE, members=_MEMBERS)
def revoke_security_group_egress(
    account: Account, group_id: str, ip_permissions: Sequence[Item] = (), security_group_rule_ids: Sequence[str] = ()
) -> Item:
    return _revoke(account, account.get(GROUP, group_id), "egress", ip_permissions, security_group_rule_ids)


@action()
def describe_security_group_rules(account: Account, query: Query, security_group_rule_ids: Sequence[str] = ()) -> Item:
    rules = _merged(account.select(RULE, security_group_rule_ids).values())
    items = {f"{row.created_at:020.6f} {id}": _describe(account, row) for id, (row, *_) in rules.items()}
    return query.page("SecurityGroupRules", items)


@action()
def modify_security_group_rules(account: Account, group_id: str, security_group_rules: list[Item]) -> Item:
    group, specs = account.get(GROUP, group_id), dict[str, service.RuleSpec]()
    rules = _merged(SecurityGroupRuleRow.where("security_group_id = ?", group.id))
    for update in security_group_rules:
        if (id := update.get("SecurityGroupRuleId", "")) not in rules:
            raise RULE.missing(id)
        row, *copies = rules.pop(id)
        permission = _as_permission(account, row, update.get("SecurityGroupRule", {}))
        [spec] = _specs(account, group, row.direction, [permission])
        specs[row.id] = spec
        for copy in copies:
            if permissions.covers_both_versions(rule_checks.columns(spec)):
                specs[copy.id] = structs.replace(spec, ethertype="IPv6")
            else:
                service.delete(account.caller, copy.id)
    service.replace(account.caller, specs)
    security_groups.mirror_references(account, group)
    return {"Return": True}


@action(members=_MEMBERS)
def update_security_group_rule_descriptions_ingress(
    account: Account,
    group_id: str = "",
    group_name: str = "",
    ip_permissions: Sequence[Item] = (),
    security_group_rule_descriptions: Sequence[Item] = (),
) -> Item:
    group = security_groups.get(account, group_id, group_name)
    return _set_descriptions(account, group, "ingress", ip_permissions, security_group_rule_descriptions)


@action(members=_MEMBERS)
def update_security_group_rule_descriptions_egress(
    account: Account,
    group_id: str = "",
    group_name: str = "",
    ip_permissions: Sequence[Item] = (),
    security_group_rule_descriptions: Sequence[Item] = (),
) -> Item:
    group = security_groups.get(account, group_id, group_name)
    return _set_descriptions(account, group, "egress", ip_permissions, security_group_rule_descriptions)


def _check_owner(account: Account, owner_id: str) -> None:
    if owner_id not in ("", account.id):
        raise unsupported("rules that refer to a security group of another account")


def _as_permission(account: Account, row: SecurityGroupRuleRow, wanted: Item) -> Item:
    """Convert the new values of a rule to an IpPermission. As in AWS, the type of its source cannot change."""
    if wanted.get("PrefixListId"):
        raise unsupported("prefix lists")
    if len(given := [name for name in _PEERS if wanted.get(name)]) != 1:
        raise invalid(f"A rule needs exactly one of {', '.join(_PEERS)}.")
    member, key = _PEERS[given[0]]
    if member != permissions.peer(account, row)[0]:
        raise invalid(f"You may not specify {given[0]} for the rule {RULE.id_of(row.id)}, which has another type.")
    return wanted | {member: [{key: wanted[given[0]], "Description": wanted.get("Description")}]}


def _flat(protocol: str, low: int | None, high: int | None, cidr: str, group_name: str) -> list[Item]:
    """Convert the parameters of older clients, which describe one rule, to an IpPermission."""
    if not (protocol or cidr or group_name):
        return []
    peers = {"UserIdGroupPairs": [{"GroupName": group_name}]} if group_name else {"IpRanges": [{"CidrIp": cidr}]}
    return [{"IpProtocol": protocol or "-1", "FromPort": low, "ToPort": high, **peers}]


def _specs(account: Account, group: SecurityGroupRow, direction: Any, wanted: Sequence[Item]) -> list[service.RuleSpec]:
    specs: list[service.RuleSpec] = []
    vpc_id = kinds.vpc_of(account, GROUP.id_of(group.id))
    for permission in wanted:
        common = {"security_group_id": group.id, "direction": direction, **permissions.attributes(permission)}
        for member, key, version in (("IpRanges", "CidrIp", 4), ("Ipv6Ranges", "CidrIpv6", 6)):
            for one in permission.get(member, ()):
                prefix = permissions.checked_range(one.get(key, ""), version)
                peer: Item = {"ethertype": f"IPv{version}", "remote_ip_prefix": prefix}
                specs.append(RuleSpec(**common, **peer, description=one.get("Description")))
        for one in permission.get("UserIdGroupPairs", ()):
            other = security_groups.get(account, one.get("GroupId", ""), one.get("GroupName", ""), vpc_id)
            if one.get("VpcId") and one["VpcId"] != kinds.vpc_of(account, GROUP.id_of(other.id)):
                raise AwsError(GROUP.not_found, f"The security group does not exist in VPC '{one['VpcId']}'")
            is_ipv6 = common.get("protocol") in ("icmpv6", "58")
            peer = {"ethertype": "IPv6" if is_ipv6 else "IPv4", "remote_group_id": other.id}
            specs.append(RuleSpec(**common, **peer, description=one.get("Description")))
    return specs


def _authorize(
    account: Account,
    group: SecurityGroupRow,
    direction: str,
    wanted: Sequence[Item],
    tag_specifications: Sequence[Item],
) -> Item:
    if not (specs := _specs(account, group, direction, wanted)):
        raise missing("IpPermissions")
    rows = service.create(account.caller, *specs)
    security_groups.mirror_references(account, group)
    for row in rows:
        tags.add_requested(account, RULE.id_of(row.id), tag_specifications)
    return {"Return": True, "SecurityGroupRules": [_describe(account, row) for row in rows]}


def _revoke(
    account: Account, group: SecurityGroupRow, direction: str, wanted: Sequence[Item], ids: Sequence[str]
) -> Item:
    revoked = []
    for rows, _ in _selected(account, group, direction, wanted, dict.fromkeys(ids, "")):
        item = _describe(account, rows[0])
        item["ReferencedGroupId"] = item.pop("ReferencedGroupInfo", {}).get("GroupId")
        revoked.append(
            {name: item[name] for name in item if name not in ("GroupOwnerId", "SecurityGroupRuleArn", "Tags")}
        )
        for row in rows:
            service.delete(account.caller, row.id)
            account.forget(RULE.id_of(row.id))
    return {"Return": True, "RevokedSecurityGroupRules": revoked}


def _set_descriptions(
    account: Account, group: SecurityGroupRow, direction: str, wanted: Sequence[Item], by_id: Sequence[Item]
) -> Item:
    texts = {one.get("SecurityGroupRuleId", ""): one.get("Description", "") for one in by_id}
    selected = _selected(account, group, direction, wanted, texts)
    service.replace(
        account.caller, {row.id: RuleSpec.like(row, description=text) for rows, text in selected for row in rows}
    )
    return {"Return": True}


def _selected(
    account: Account, group: SecurityGroupRow, direction: str, wanted: Sequence[Item], texts: dict[str, str]
) -> list[tuple[list[SecurityGroupRuleRow], str]]:
    """Return the rows and the requested description of each rule that a permission or an ID in `texts` selects."""
    if not (wanted or texts):
        raise missing("IpPermissions")
    rules = _merged(SecurityGroupRuleRow.where("security_group_id = ? AND direction = ?", group.id, direction))
    for id in texts.keys() - rules.keys():
        raise RULE.missing(id)
    ids = {permissions.key(rows[0].__data__): id for id, rows in rules.items()}
    for spec in _specs(account, group, direction, wanted):
        if (key := permissions.key(rule_checks.columns(spec))) not in ids:
            raise AwsError("InvalidPermission.NotFound", "The specified rule does not exist in this security group.")
        texts = texts | {ids[key]: spec.description or ""}
    return [(rules[id], text) for id, text in texts.items()]


def _merged(rows: Iterable[SecurityGroupRuleRow]) -> dict[str, list[SecurityGroupRuleRow]]:
    """Return the rows of each EC2 rule by its ID. The IPv6 copy of a reference to a group comes second."""
    found = defaultdict(list)
    for row in sorted(rows, key=lambda row: row.ethertype):
        found[row.security_group_id, permissions.key(row.__data__)].append(row)
    return {RULE.id_of(same[0].id): same for same in found.values()}


def _describe(account: Account, row: SecurityGroupRuleRow) -> Item:
    id, (member, peer) = RULE.id_of(row.id), permissions.peer(account, row)
    if member == "UserIdGroupPairs":
        peer = {"ReferencedGroupInfo": peer}
    return {
        "SecurityGroupRuleId": id,
        "SecurityGroupRuleArn": kinds.arn(account, RULE, id),
        "GroupId": GROUP.id_of(row.security_group_id),
        "GroupOwnerId": account.id,
        "IsEgress": row.direction == "egress",
        **{name: -1 if value is None else value for name, value in permissions.traffic(row).items()},
        **{"CidrIpv4" if name == "CidrIp" else name: value for name, value in peer.items()},
        "Description": row.description or None,
        "Tags": tags.shown(account, id),
    }
