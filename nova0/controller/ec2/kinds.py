"""The types of EC2 resources, their IDs, and the rows that they stand for."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any

from nova0.controller.db.base_table import now
from nova0.controller.db.compute_tables import InstanceRow, KeypairRow
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.db.network_tables import PortRow, SecurityGroupRow, SecurityGroupRuleRow, SubnetRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.ec2.account import Account, Kind, T, derived_id
from nova0.controller.ec2.tables import RecordRow
from nova0.controller.image import boot_image
from nova0.controller.network.routing import floating
from nova0.controller.network.routing.tables import FloatingIpRow, RouterRow
from nova0.controller.volume.tables import VolumeRow, VolumeSnapshotRow
from nova0.controller.volume.volumes import RETAINED
from nova0.objects.metadata import ec2_image_id

DEFAULT_VPC: dict[str, Any] = {"cidr": "172.31.0.0/16", "dns_hostnames": True}
TERMINATED_VISIBLE_S = 3600
_USABLE_SUBNETS = """
    ip_version = 4 AND network_id IN (SELECT id FROM network WHERE NOT external AND (project_id = ? OR id IN
    (SELECT object_id FROM rbac_policy WHERE action = 'access_as_shared' AND target_tenant IN (?, '*'))))
    ORDER BY created_at, id
"""


def instance_id(row: InstanceRow) -> str:
    """Return the ID that the server's metadata also has."""
    return f"i-{row.id:08x}"


def arn(account: Account, kind: Kind[Any], id: str) -> str:
    return f"arn:aws:ec2:{account.region}:{account.id}:{kind.name}/{id}"


def default_vpc_id(account: Account) -> str:
    return derived_id("vpc", account.project_id)


def vpc_of(account: Account, id: str) -> str:
    """Return the VPC of a subnet or security group. Whatever EC2 did not create is in the default VPC."""
    vpc_id = account.record(id).data.get("vpc")
    return str(vpc_id) if vpc_id and vpc_id in account.all(VPC) else default_vpc_id(account)


def image_id(account: Account, uuid: str, prefix: str = "ami") -> str:
    """Return an image's ID. If an older image has the same short hash, this one has a long ID instead."""
    short = ec2_image_id(uuid, prefix)
    return short if account.all(_IMAGE_HASHES).get(short[4:], uuid) == uuid else derived_id(prefix, uuid)


def _image_hashes(account: Account) -> dict[str, str]:
    rows = DATABASE.rows("SELECT id FROM image ORDER BY created_at DESC, id DESC")  # Deleted images count too.
    return {ec2_image_id(uuid, "ami")[4:]: uuid for (uuid,) in rows}


def image_prefix(row: ImageRow) -> str:
    return str(row.container_format) if row.container_format in ("aki", "ari") else "ami"


def _images(account: Account) -> dict[str, ImageRow]:
    rows = ImageRow.rows_of(boot_image.visible(account.caller.context))
    return {image_id(account, row.id, image_prefix(row)): row for row in rows}


def _image(account: Account, id: str) -> ImageRow | None:
    uuid = account.all(_IMAGE_HASHES).get(id[4:])
    if uuid is None:  # A long ID stays valid after the older image has been purged.
        uuid = next((one for (one,) in DATABASE.rows("SELECT id FROM image") if derived_id(id[:3], one) == id), "")
    row = boot_image.find(uuid, account.caller.context)
    return row if row and id.startswith(f"{image_prefix(row)}-") else None


def _instances(account: Account, condition: str = "TRUE", *values: Any) -> dict[str, InstanceRow]:
    recent = f"project_id = ? AND (deleted_at IS NULL OR deleted_at > ?) AND {condition}"
    rows = InstanceRow.where(recent, account.project_id, now() - TERMINATED_VISIBLE_S, *values)
    return {instance_id(row): row for row in rows}


def _instance(account: Account, id: str) -> InstanceRow | None:
    return _instances(account, "id = ?", int(id[2:], 16)).get(id) if re.fullmatch("i-[0-9a-f]{1,15}", id) else None


def _key_pairs(account: Account) -> dict[str, KeypairRow]:
    rows = KeypairRow.where("user_id = ? AND type = 'ssh'", account.caller.context.user_id)
    return {key_pair_id(row): row for row in rows}


def key_pair_id(row: KeypairRow) -> str:
    return derived_id("key", row.user_id, row.name, int(row.created_at * 1000))


def _subnets(account: Account) -> dict[str, SubnetRow]:
    rows = SubnetRow.where(_USABLE_SUBNETS, account.project_id, account.project_id)
    return {SUBNET.id_of(row.id): row for row in rows}


def _vpcs(account: Account) -> dict[str, RecordRow]:
    """A VPC ceases to exist when its router is deleted through the Network API."""
    routers = {None, *(row.id for row in RouterRow.where("project_id = ?", account.project_id, names=("id",)))}
    found = {id: row for id, row in account.records("vpc").items() if row.data.get("router") in routers}
    if (id := default_vpc_id(account)) not in found:  # A reader sees the default VPC before a member's call stores it.
        found[id] = RecordRow(project_id=account.project_id, id=id, kind="vpc", data=dict(DEFAULT_VPC))
    return found


def _in_vpcs(prefix: str) -> Callable[[Account], dict[str, RecordRow]]:
    return lambda account: {
        id: row for id, row in account.records(prefix).items() if row.data["vpc"] in account.all(VPC)
    }


def _nat_gateways(account: Account) -> dict[str, RecordRow]:
    rows, moment = account.records("nat").items(), now()
    return {id: row for id, row in rows if row.data.get("deleted_at", moment) > moment - TERMINATED_VISIBLE_S}


def _owned(prefix: str, name: str, not_found: str, table: type[T], condition: str = "TRUE", *values: Any) -> Kind[T]:
    """Declare a kind whose rows have a UUID and belong to the project."""

    def load(account: Account, more: str = "TRUE", *bounds: str) -> dict[str, T]:
        rows: Any = table.where(f"project_id = ? AND {condition} AND {more}", account.project_id, *values, *bounds)
        return {kind.id_of(row.id): row for row in rows}

    def load_one(account: Account, id: str) -> T | None:
        start = id.removeprefix(f"{prefix}-")[:8]
        return load(account, "id >= ? AND id < ?", start, f"{start}~").get(id)

    kind: Kind[T] = Kind(prefix, name, not_found, load, load_one)
    return kind


_IMAGE_HASHES = Kind("", "", "", _image_hashes)
IMAGE = Kind("ami", "image", "InvalidAMIID.NotFound", _images, _image)
INSTANCE = Kind("i", "instance", "InvalidInstanceID.NotFound", _instances, _instance)
TEMPLATE = Kind("lt", "launch-template", "InvalidLaunchTemplateId.NotFound", lambda one: one.records("lt"))
KEY_PAIR = Kind("key", "key-pair", "InvalidKeyPair.NotFound", _key_pairs)
SUBNET: Kind[SubnetRow] = Kind("subnet", "subnet", "InvalidSubnetID.NotFound", _subnets)
VPC = Kind("vpc", "vpc", "InvalidVpcID.NotFound", _vpcs)
ROUTE_TABLE = Kind("rtb", "route-table", "InvalidRouteTableID.NotFound", _in_vpcs("rtb"))
NETWORK_ACL = Kind("acl", "network-acl", "InvalidNetworkAclID.NotFound", _in_vpcs("acl"))
GATEWAY = Kind("igw", "internet-gateway", "InvalidInternetGatewayID.NotFound", lambda one: one.records("igw"))
EGRESS_GATEWAY = Kind("eigw", "egress-only-internet-gateway", "InvalidGatewayID.NotFound", _in_vpcs("eigw"))
NAT_GATEWAY = Kind("nat", "natgateway", "NatGatewayNotFound", _nat_gateways)
DHCP_OPTIONS = Kind("dopt", "dhcp-options", "InvalidDhcpOptionID.NotFound", lambda one: one.records("dopt"))
GROUP = _owned("sg", "security-group", "InvalidGroup.NotFound", SecurityGroupRow)
RULE = _owned("sgr", "security-group-rule", "InvalidSecurityGroupRuleId.NotFound", SecurityGroupRuleRow)
VOLUME = _owned("vol", "volume", "InvalidVolume.NotFound", VolumeRow, "status != ?", RETAINED)
SNAPSHOT = _owned("snap", "snapshot", "InvalidSnapshot.NotFound", VolumeSnapshotRow, "NOT is_managed")
ADDRESS = _owned(
    "eipalloc", "elastic-ip", "InvalidAllocationID.NotFound", FloatingIpRow, "description != ?", floating.AUTOMATIC
)
INTERFACE = _owned(
    "eni",
    "network-interface",
    "InvalidNetworkInterfaceID.NotFound",
    PortRow,
    "substr(device_owner, 1, 8) != 'network:'",
)
_ALL: list[Kind[Any]] = [IMAGE, INSTANCE, KEY_PAIR, SUBNET, VPC, ROUTE_TABLE, NETWORK_ACL, GATEWAY, DHCP_OPTIONS]
_ALL += [GROUP, RULE, VOLUME, SNAPSHOT, ADDRESS, INTERFACE, EGRESS_GATEWAY, NAT_GATEWAY]
BY_PREFIX: dict[str, Kind[Any]] = {kind.prefix: kind for kind in _ALL} | {"aki": IMAGE, "ari": IMAGE, "lt": TEMPLATE}
