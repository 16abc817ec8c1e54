"""The rules of security groups."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, ClassVar

from nova0.controller.db.network_tables import SecurityGroupRow, SecurityGroupRuleRow
from nova0.controller.ec2 import kinds, permissions
from nova0.controller.ec2.account import Account, Item, missing
from nova0.controller.ec2.actions import security_groups, tags
from nova0.controller.ec2.filters import Query
from nova0.controller.ec2.kinds import GROUP, RULE
from nova0.controller.ec2.registry import action
from nova0.controller.errors import AwsError
from nova0.controller.network.service import rule_checks
from nova0.controller.network.service import security_group_rules as service

_CREATE, _DELETE = "network POST /security-group-rules", "network DELETE /security-group-rules/{id}"
_MEMBERS = {
    "IpPermissions": "IpProtocol FromPort ToPort IpRanges Ipv6Ranges UserIdGroupPairs",
    "IpPermissions.UserIdGroupPairs": "GroupId GroupName UserId Description",
}


class _RuleSpec(service.RuleSpec, kw_only=True):
    """AWS accepts port 0, which the Network API refuses. packer uses it for a rule that opens nothing."""

    allows_port_0: ClassVar[bool] = True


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
    tag_specifications: Sequence[Item] = (),
) -> Item:
    group = security_groups.get(account, group_id, group_name)
    wanted = [*ip_permissions, *_flat(ip_protocol, from_port, to_port, cidr_ip, source_security_group_name)]
    return _authorize(account, _specs(account, group, "ingress", wanted), tag_specifications)


@action(_CREATE, members=_MEMBERS)
def authorize_security_group_egress(
    account: Account, group_id: str, ip_permissions: list[Item], tag_specifications: Sequence[Item] = ()
) -> Item:
    specs = _specs(account, account.get(GROUP, group_id), "egress", ip_permissions)
    return _authorize(account, specs, tag_specifications)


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
    security_group_rule_ids: Sequence[str] = (),
) -> Item:
    group = security_groups.get(account, group_id, group_name)
    wanted = [*ip_permissions, *_flat(ip_protocol, from_port, to_port, cidr_ip, source_security_group_name)]
    return _revoke(account, group, "ingress", wanted, security_group_rule_ids)


@action(_DELETE, members=_MEMBERS)
def revoke_security_group_egress(
    account: Account, group_id: str, ip_permissions: Sequence[Item] = (), security_group_rule_ids: Sequence[str] = ()
) -> Item:
    return _revoke(account, account.get(GROUP, group_id), "egress", ip_permissions, security_group_rule_ids)


@action()
def describe_security_group_rules(account: Account, query: Query, security_group_rule_ids: Sequence[str] = ()) -> Item:
    items = {id: _describe(account, row) for id, row in account.select(RULE, security_group_rule_ids).items()}
    return query.page("SecurityGroupRules", items, "group-id security-group-rule-id")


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
                specs.append(_RuleSpec(**common, **peer, description=one.get("Description")))
        for one in permission.get("UserIdGroupPairs", ()):
            other = security_groups.get(account, one.get("GroupId", ""), one.get("GroupName", ""), vpc_id)
            specs.append(_RuleSpec(**common, remote_group_id=other.id, description=one.get("Description")))
    return specs


def _authorize(account: Account, specs: list[service.RuleSpec], tag_specifications: Sequence[Item]) -> Item:
    if not specs:
        raise missing("IpPermissions")
    rows = service.create(account.caller, *specs)
    for row in rows:
        tags.add_requested(account, RULE.id_of(row.id), tag_specifications)
    return {"Return": True, "SecurityGroupRules": [_describe(account, row) for row in rows]}


def _revoke(
    account: Account, group: SecurityGroupRow, direction: str, wanted: Sequence[Item], ids: Sequence[str]
) -> Item:
    if not (wanted or ids):
        raise missing("IpPermissions")
    rules = SecurityGroupRuleRow.where("security_group_id = ? AND direction = ?", group.id, direction)
    doomed = {row.id for row in rules if RULE.id_of(row.id) in ids}
    for id in set(ids) - set(map(RULE.id_of, doomed)):
        raise RULE.missing(id)
    keys = {row.id: _key(row.__data__) for row in rules}
    for spec in _specs(account, group, direction, wanted):
        key = _key(rule_checks.columns(spec))
        if key not in keys.values():
            raise AwsError("InvalidPermission.NotFound", "The specified rule does not exist in this security group.")
        doomed |= {uuid for uuid in keys if keys[uuid] == key}
    for uuid in doomed:
        service.delete(account.caller, uuid)
    account.forget(*map(RULE.id_of, doomed))
    return {"Return": True}


def _key(columns: dict[str, Any]) -> tuple[Any, ...]:
    """Identify a rule. In EC2, a reference to a group covers both IP versions."""
    return rule_checks.match_key(columns | ({"ethertype": "IPv4"} if columns["remote_group_id"] else {}))


def _describe(account: Account, row: SecurityGroupRuleRow) -> Item:
    id, (member, peer) = RULE.id_of(row.id), permissions.peer(account, row)
    if member == "UserIdGroupPairs":
        peer = {"ReferencedGroupInfo": peer}
    return {
        "SecurityGroupRuleId": id,
        "GroupId": GROUP.id_of(row.security_group_id),
        "GroupOwnerId": account.id,
        "IsEgress": row.direction == "egress",
        **{name: -1 if value is None else value for name, value in permissions.traffic(row).items()},
        **{"CidrIpv4" if name == "CidrIp" else name: value for name, value in peer.items()},
        "Description": row.description or None,
        "Tags": tags.shown(account, id),
    }
