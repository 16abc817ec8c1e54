"""Security groups. Each VPC has a default group, and that of the default VPC is the project's."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Sequence

from nova0.controller.db.network_tables import SecurityGroupRow, SecurityGroupRuleRow
from nova0.controller.ec2 import kinds, permissions, topology
from nova0.controller.ec2.account import Account, Item, in_use, invalid, missing, rows_in
from nova0.controller.ec2.actions import tags
from nova0.controller.ec2.filters import UNREPORTED, Query
from nova0.controller.ec2.kinds import GROUP
from nova0.controller.ec2.registry import action
from nova0.controller.errors import AwsError
from nova0.controller.network import groups
from nova0.controller.network.service import security_group_rules, security_groups

DEFAULT = "default"
_TEXT = re.compile(r"[a-zA-Z0-9 ._\-:/()#,@\[\]+=&;{}!$*]+")
_FILTERS = " ".join(
    f"{prefix}ip-permission.{name}={member}.{path}"
    for prefix, member in (("", "IpPermissions"), ("egress.", "IpPermissionsEgress"))
    for name, path in {
        "cidr": "IpRanges.CidrIp",
        "ipv6-cidr": "Ipv6Ranges.CidrIpv6",
        "from-port": "FromPort",
        "to-port": "ToPort",
        "protocol": "IpProtocol",
        "group-id": "UserIdGroupPairs.GroupId",
        "user-id": "UserIdGroupPairs.UserId",
        "prefix-list-id": "PrefixListIds.PrefixListId",
    }.items()
)
_FILTERS += f" ip-permission.group-name={UNREPORTED}.ingress egress.ip-permission.group-name={UNREPORTED}.egress"


@action("network POST /security-groups")
def create_security_group(
    account: Account, group_name: str, description: str, vpc_id: str = "", tag_specifications: Sequence[Item] = ()
) -> Item:
    vpc_id = account.get(kinds.VPC, vpc_id or kinds.default_vpc_id(account)).id
    if not (_TEXT.fullmatch(group_name) and _TEXT.fullmatch(description)):
        raise invalid("A group's name and description can have letters, digits, spaces and ._-:/()#,@[]+=&;{}!$*")
    if group_name == DEFAULT or group_name.startswith("sg-"):
        raise invalid(f"Cannot use reserved security group name: {group_name}")
    if find_named(account, group_name, vpc_id):
        raise AwsError("InvalidGroup.Duplicate", f"The security group '{group_name}' already exists for VPC '{vpc_id}'")
    id = _create(account, group_name, description, vpc_id)
    tags.add_requested(account, id, tag_specifications)
    return {"GroupId": id, "SecurityGroupArn": kinds.arn(account, GROUP, id), "Tags": tags.shown(account, id)}


@action("network DELETE /security-groups/{id}")
def delete_security_group(account: Account, group_id: str = "", group_name: str = "") -> Item:
    row = get(account, group_id, group_name)
    id = GROUP.id_of(row.id)
    if name_of(account, row) == DEFAULT:
        raise AwsError("CannotDelete", f'the specified group: "{id}" name: "default" cannot be deleted by a user')
    if SecurityGroupRuleRow.where("remote_group_id = ? AND security_group_id != ? LIMIT 1", row.id, row.id):
        raise in_use(id)
    security_groups.delete(account.caller, row.id)
    account.forget(id)
    return {"Return": True, "GroupId": id}


@action()
def describe_security_groups(
    account: Account, query: Query, group_ids: Sequence[str] = (), group_names: Sequence[str] = ()
) -> Item:
    rows = account.select(GROUP, [*group_ids, *(GROUP.id_of(get(account, "", name).id) for name in group_names)])
    rules = defaultdict(list)
    for rule in rows_in(SecurityGroupRuleRow, "security_group_id", [row.id for row in rows.values()]):
        rules[rule.security_group_id, rule.direction].append(rule)
    items: dict[str, Item] = {
        id: {
            "GroupId": id,
            "SecurityGroupArn": kinds.arn(account, GROUP, id),
            "GroupName": name_of(account, row),
            "Description": row.description,
            "OwnerId": account.id,
            "VpcId": kinds.vpc_of(account, id),
            "IpPermissions": permissions.grouped(account, rules[row.id, "ingress"]),
            "IpPermissionsEgress": permissions.grouped(account, rules[row.id, "egress"]),
            "Tags": tags.shown(account, id),
        }
        for id, row in rows.items()
    }
    names = {row.id: name_of(account, row) for row in account.select(GROUP, ()).values()} if query.filters else {}
    for (uuid, direction), own in rules.items():
        items[GROUP.id_of(uuid)].setdefault(UNREPORTED, {})[direction] = [
            names.get(one.remote_group_id or "") for one in own
        ]
    return query.page("SecurityGroups", items, _FILTERS)


def create_default(account: Account, vpc_id: str) -> None:
    """Create a VPC's default group, which allows traffic between its members."""
    if vpc_id == kinds.default_vpc_id(account):
        groups.default_group(account.project_id)
        return
    id = _create(account, f"{vpc_id}-{DEFAULT}", "default VPC security group", vpc_id)
    account.save(id, is_default=True)
    uuid = account.get(GROUP, id).id
    spec = security_group_rules.RuleSpec(security_group_id=uuid, direction="ingress", remote_group_id=uuid)
    security_group_rules.create(account.caller, spec)


def allow_ipv6(account: Account, vpc_id: str) -> None:
    """Extend the groups of a VPC that has got its first IPv6 block. An unchanged outbound rule gets an IPv6 copy."""
    for group in in_vpc(account, vpc_id):
        outbound = SecurityGroupRuleRow.where("security_group_id = ? AND direction = 'egress'", group.id)
        shown = [(rule.protocol, permissions.peer(account, rule)[1]) for rule in outbound]
        if shown == [(None, {"CidrIp": "0.0.0.0/0"})]:
            spec = permissions.RuleSpec.like(outbound[0], ethertype="IPv6", remote_ip_prefix=None)
            security_group_rules.create(account.caller, spec)
        mirror_references(account, group)


def mirror_references(account: Account, group: SecurityGroupRow) -> None:
    """In a VPC with IPv6, add the missing IPv6 copy of each rule that refers to a group."""
    if _has_ipv6(account, kinds.vpc_of(account, GROUP.id_of(group.id))):
        rules = SecurityGroupRuleRow.where("security_group_id = ?", group.id)
        copied = {permissions.key(rule.__data__) for rule in rules if rule.ethertype == "IPv6"}
        for rule in rules:
            if permissions.covers_both_versions(rule.__data__) and permissions.key(rule.__data__) not in copied:
                security_group_rules.create(account.caller, permissions.RuleSpec.like(rule, ethertype="IPv6"))


def in_vpc(account: Account, vpc_id: str) -> list[SecurityGroupRow]:
    return [row for id, row in account.select(GROUP, ()).items() if kinds.vpc_of(account, id) == vpc_id]


def name_of(account: Account, row: SecurityGroupRow) -> str:
    data = account.record(GROUP.id_of(row.id)).data
    return DEFAULT if data.get("is_default") and data["vpc"] in account.all(kinds.VPC) else str(row.name)


def names_by_uuid(account: Account) -> dict[str, str]:
    return {row.id: name_of(account, row) for row in account.select(GROUP, ()).values()}


def find_named(account: Account, name: str, vpc_id: str) -> SecurityGroupRow | None:
    return next((row for row in in_vpc(account, vpc_id) if name_of(account, row) == name), None)


def get(account: Account, id: str, name: str = "", vpc_id: str = "") -> SecurityGroupRow:
    """Return a group by its ID, or by its name in a VPC. The default is the default VPC."""
    if id:
        return account.get(GROUP, id)
    if not name:
        raise missing("GroupId")
    vpc_id = vpc_id or kinds.default_vpc_id(account)
    if row := find_named(account, name, vpc_id):
        return row
    raise AwsError(GROUP.not_found, f"The security group '{name}' does not exist in VPC '{vpc_id}'")


def for_interface(account: Account, vpc_id: str, ids: Sequence[str], names: Sequence[str] = ()) -> list[str]:
    """Return the UUIDs of the groups for a network interface. Without any, it gets the default group of its VPC."""
    if not (ids or names) and vpc_id == kinds.default_vpc_id(account):
        return [groups.default_group(account.project_id).id]
    rows = [get(account, id) for id in ids]
    rows += [get(account, "", name, vpc_id) for name in names or ([] if ids else [DEFAULT])]
    for id in ids:
        if kinds.vpc_of(account, id) != vpc_id:
            raise AwsError("InvalidParameter", f"Security group {id} and the subnet belong to different networks.")
    return list(dict.fromkeys(row.id for row in rows))


def _has_ipv6(account: Account, vpc_id: str) -> bool:
    return bool(topology.ranges_of(account.get(kinds.VPC, vpc_id), 6))


def _create(account: Account, name: str, description: str, vpc_id: str) -> str:
    ethertypes = ("IPv4", "IPv6") if _has_ipv6(account, vpc_id) else ("IPv4",)
    spec = security_groups.SecurityGroupSpec(name=name, description=description, ethertypes=ethertypes)
    [(row, _)] = security_groups.create(account.caller, spec)
    return str(account.save(GROUP.id_of(row.id), vpc=vpc_id).id)
