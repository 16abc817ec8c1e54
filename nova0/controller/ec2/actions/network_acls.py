"""Network ACLs. Each VPC has only its default one. Hosts do not enforce it, so every entry must allow all traffic."""

from __future__ import annotations

from collections.abc import Sequence

from nova0.controller.ec2 import kinds, permissions, topology
from nova0.controller.ec2.account import Account, Item, derived_id, invalid, unsupported
from nova0.controller.ec2.actions import tags
from nova0.controller.ec2.filters import Query
from nova0.controller.ec2.kinds import NETWORK_ACL
from nova0.controller.ec2.registry import action
from nova0.controller.ec2.tables import RecordRow
from nova0.controller.errors import AwsError

MAX_ENTRIES = 40  # This limit applies to each direction.
LAST_NUMBER = 32766
Entries = dict[tuple[bool, int], str]  # The key is whether an entry is for egress, and its number. The value is a CIDR.
_DEFAULT = ((False, 100, "0.0.0.0/0"), (True, 100, "0.0.0.0/0"))
_FILTERS = (
    "default=IsDefault association.association-id=Associations.NetworkAclAssociationId entry.cidr=Entries.CidrBlock "
    "entry.ipv6-cidr=Entries.Ipv6CidrBlock"
)


@action()
def describe_network_acls(account: Account, query: Query, network_acl_ids: Sequence[str] = ()) -> Item:
    items = {id: _describe(account, row) for id, row in account.select(NETWORK_ACL, network_acl_ids).items()}
    return query.page("NetworkAcls", items, _FILTERS)


@action()
def create_network_acl_entry(
    account: Account,
    network_acl_id: str,
    rule_number: int,
    egress: bool,
    protocol: str,
    rule_action: str,
    cidr_block: str = "",
    ipv6_cidr_block: str = "",
    port_range: Item | None = None,
    icmp_type_code: Item | None = None,
) -> None:
    """Add an entry. As in AWS, ports and ICMP types mean nothing for the protocol -1."""
    entries = _entries(account.get(NETWORK_ACL, network_acl_id))
    cidr = permissions.either_range("CidrBlock", cidr_block, ipv6_cidr_block)
    if not 1 <= rule_number <= LAST_NUMBER:
        raise invalid(f"RuleNumber must be between 1 and {LAST_NUMBER}.")
    if rule_action.lower() != "allow" or protocol not in ("-1", "all") or not cidr.endswith("/0"):
        raise unsupported("network ACL entries that deny traffic, or allow only some protocols or addresses")
    if (egress, rule_number) in entries:
        raise AwsError("NetworkAclEntryAlreadyExists", f"The network ACL entry {rule_number} already exists.")
    if sum(is_egress == egress for is_egress, _ in entries) >= MAX_ENTRIES:
        raise AwsError("NetworkAclEntryLimitExceeded", f"A network ACL can have {MAX_ENTRIES} entries each way.")
    _save(account, network_acl_id, entries | {(egress, rule_number): cidr})


@action()
def replace_network_acl_entry(
    account: Account,
    network_acl_id: str,
    rule_number: int,
    egress: bool,
    protocol: str,
    rule_action: str,
    cidr_block: str = "",
    ipv6_cidr_block: str = "",
    port_range: Item | None = None,
    icmp_type_code: Item | None = None,
) -> None:
    entry = (account, network_acl_id, rule_number, egress)
    delete_network_acl_entry(*entry)
    create_network_acl_entry(*entry, protocol, rule_action, cidr_block, ipv6_cidr_block, port_range, icmp_type_code)


@action()
def delete_network_acl_entry(account: Account, network_acl_id: str, rule_number: int, egress: bool) -> None:
    entries = _entries(account.get(NETWORK_ACL, network_acl_id))
    if entries.pop((egress, rule_number), None) is None:
        raise AwsError("InvalidNetworkAclEntry.NotFound", f"{network_acl_id} has no removable entry {rule_number}.")
    _save(account, network_acl_id, entries)


@action()
def replace_network_acl_association(account: Account, association_id: str, network_acl_id: str) -> Item:
    """Confirm a subnet's association with the only ACL that it can have."""
    if association_id not in _associations(account, account.get(NETWORK_ACL, network_acl_id)):
        raise AwsError("InvalidAssociationID.NotFound", f"The ACL's VPC has no association '{association_id}'")
    return {"NewAssociationId": association_id}


def allow_ipv6(account: Account, vpc_id: str) -> None:
    """Add the entries for IPv6 to a VPC's ACL, unless its entries have been changed."""
    for acl in topology.parts(account, NETWORK_ACL, vpc_id):
        if "entries" not in acl.data:
            _save(account, acl.id, _entries(acl) | {(False, 101): "::/0", (True, 101): "::/0"})


def _entries(acl: RecordRow) -> Entries:
    return {(egress, number): cidr for egress, number, cidr in acl.data.get("entries", _DEFAULT)}


def _save(account: Account, id: str, entries: Entries) -> None:
    account.save(id, entries=[[*key, cidr] for key, cidr in entries.items()])


def _associations(account: Account, acl: RecordRow) -> dict[str, str]:
    return {derived_id("aclassoc", id): id for id in topology.subnets_in(account, acl.data["vpc"])}


def _describe(account: Account, acl: RecordRow) -> Item:
    has_ipv6 = topology.ranges_of(account.get(kinds.VPC, acl.data["vpc"]), 6)
    final = enumerate(["0.0.0.0/0", "::/0"] if has_ipv6 else ["0.0.0.0/0"], LAST_NUMBER + 1)
    entries = _entries(acl) | {(egress, number): cidr for number, cidr in final for egress in (True, False)}
    return {
        "NetworkAclId": acl.id,
        "VpcId": acl.data["vpc"],
        "OwnerId": account.id,
        "IsDefault": True,
        "Entries": [
            {"RuleNumber": number, "RuleAction": "deny" if number > LAST_NUMBER else "allow", "Egress": egress}
            | {"Protocol": "-1", "Ipv6CidrBlock" if ":" in cidr else "CidrBlock": cidr}
            for (egress, number), cidr in sorted(entries.items(), key=lambda one: (not one[0][0], one[0][1]))
        ],
        "Associations": [
            {"NetworkAclAssociationId": id, "NetworkAclId": acl.id, "SubnetId": subnet_id}
            for id, subnet_id in _associations(account, acl).items()
        ],
        "Tags": tags.shown(account, acl.id),
    }
