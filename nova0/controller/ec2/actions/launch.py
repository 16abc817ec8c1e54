"""RunInstances. Unlike a boot through the Compute API, it creates the ports at once and returns their addresses."""

from __future__ import annotations

from collections.abc import Sequence

from nova0.controller.compute import create
from nova0.controller.compute.service import servers
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.ec2 import image_mappings, image_parameters, instance_types, kinds, zones
from nova0.controller.ec2.account import Account, Item, bad_combination, invalid
from nova0.controller.ec2.actions import (
    images,
    instance_attributes,
    instance_profiles,
    instance_settings,
    instances,
    key_pairs,
    launch_disks,
    launch_interfaces,
    subnets,
    tags,
    volumes,
)
from nova0.controller.ec2.actions import metadata_options as metadata_service
from nova0.controller.ec2.kinds import INSTANCE, INTERFACE, SUBNET, VOLUME
from nova0.controller.ec2.registry import action
from nova0.controller.errors import AwsError, BadRequest
from nova0.controller.network import addresses, server_ports
from nova0.controller.servers import block_devices
from nova0.controller.servers.block_devices import Device

_MEMBERS = launch_interfaces.MEMBERS | {
    **instance_settings.MEMBERS,
    "Ipv6Addresses": "Ipv6Address",
    "Placement": "AvailabilityZone AvailabilityZoneId",
    "BlockDeviceMappings": "DeviceName Ebs NoDevice",
    "BlockDeviceMappings.Ebs": image_mappings.EBS_MEMBERS,
}
_MEMBERS |= metadata_service.MEMBERS
_FIXED = dict(metadata_service.FIXED)
_FIXED |= {"Placement.Tenancy": ("default",)} | instance_settings.FIXED
_FIXED |= launch_interfaces.FIXED


@action("compute POST /servers", members=_MEMBERS, fixed=_FIXED)
def run_instances(
    account: Account,
    image_id: str,
    min_count: int,
    max_count: int,
    instance_type: str = "m1.small",
    key_name: str = "",
    user_data: str = "",
    placement: Item | None = None,
    metadata_options: Item | None = None,
    iam_instance_profile: Item | None = None,
    subnet_id: str = "",
    private_ip_address: str = "",
    ipv6_address_count: int | None = None,
    ipv6_addresses: Sequence[Item] = (),
    security_group_ids: Sequence[str] = (),
    security_groups: Sequence[str] = (),
    network_interfaces: Sequence[Item] = (),
    block_device_mappings: Sequence[Item] = (),
    ebs_optimized: bool | None = None,
    monitoring: Item | None = None,
    credit_specification: Item | None = None,
    cpu_options: Item | None = None,
    capacity_reservation_specification: Item | None = None,
    network_performance_options: Item | None = None,
    private_dns_name_options: Item | None = None,
    maintenance_options: Item | None = None,
    disable_api_termination: bool = False,
    disable_api_stop: bool = False,
    instance_initiated_shutdown_behavior: str = "stop",
    tag_specifications: Sequence[Item] = (),
    client_token: str = "",
) -> Item:
    image = _image(account, image_id)
    root = image_mappings.local_root(account, kinds.image_id(account, image.id))
    if not 1 <= min_count <= max_count <= servers.MAX_SERVERS:
        raise invalid(f"MinCount must be between 1 and MaxCount, and MaxCount can be at most {servers.MAX_SERVERS}.")
    has_ipv6 = ipv6_address_count or ipv6_addresses
    if network_interfaces and (subnet_id or has_ipv6 or private_ip_address or security_group_ids or security_groups):
        raise bad_combination("Network interfaces cannot be combined with an instance-level subnet, address or groups.")
    single = {
        "DeviceIndex": 0,
        "SubnetId": subnet_id,
        "PrivateIpAddress": private_ip_address,
        "Groups": security_group_ids,
        "Ipv6Addresses": ipv6_addresses,
        **({} if ipv6_address_count is None else {"Ipv6AddressCount": ipv6_address_count}),
    }
    placement = placement or {}
    zone_name = volumes.zone_given(placement.get("AvailabilityZone"), placement.get("AvailabilityZoneId")) or ""
    nics = launch_interfaces.requested(
        account, network_interfaces or [single], security_groups, zones.name_of(account, zone_name)
    )
    if max_count > 1 and any(
        one.port or any(map(one.wanted.get, ("PrivateIpAddress", "PrivateIpAddresses", "Ipv6Addresses")))
        for one in nics
    ):
        raise bad_combination("Several instances cannot share a network interface or a private address.")
    zone = _zone(account, zone_name, SUBNET.id_of(nics[0].subnet.id))
    wanted_tags = {
        kind: tags.requested(tag_specifications, kind, INSTANCE, VOLUME, INTERFACE)
        for kind in (INSTANCE, VOLUME, INTERFACE)
    }
    name = next((one.get("Value", "") for one in wanted_tags[INSTANCE] if one.get("Key") == tags.NAME), "")
    flavor = instance_types.flavor_for(account, instance_type, images.root_gb(image))
    settings = instance_settings.checked(
        flavor.vcpus,
        {"EbsOptimized": ebs_optimized, "Monitoring": (monitoring or {}).get("Enabled")},
        credit_specification,
        cpu_options,
        capacity_reservation_specification,
        network_performance_options,
        private_dns_name_options,
    )
    settings["HostnameType"] = subnets.hostname_type(
        account, SUBNET.id_of(nics[0].subnet.id), settings.get("HostnameType")
    )
    disks = launch_disks.merged(account, image, root, block_device_mappings)
    root_image, devices = _devices(image, disks)
    profile = instance_profiles.requested(account, iam_instance_profile or {})
    options = metadata_service.requested(account, metadata_options or {}, has_profile=profile is not None)
    wanted = create.Wanted(
        name=name[:200].strip() or "instance",
        flavor_id=flavor.flavor_id,
        image_id=root_image,
        devices=devices,
        has_image_devices=True,
        at_least=min_count,
        at_most=max_count,
        zone=zone[1] if zone else None,
        key_name=key_pairs.get(account, key_name).name if key_name else None,
        user_data=instance_attributes.checked_user_data(user_data),
        networks=[{"port": one.port.id} if one.port else {"uuid": one.subnet.network_id} for one in nics],
        security_groups=tuple(nics[0].groups),
        metadata=instance_settings.recovery_metadata((maintenance_options or {}).get("AutoRecovery", "")),
        may_take_spare=False,
        metadata_options=options,
        config_drive=metadata_service.needs_config_drive(options, image),
        flavor_name=instance_type,
        deletion_protected=disable_api_termination,
        delete_on_shutdown=instance_attributes.terminates(instance_initiated_shutdown_behavior),
    )
    try:
        rows = servers.create(account.caller, wanted)
    except BadRequest:
        if all(one.port or addresses.has_free([one.subnet], min_count) for one in nics):
            raise
        raise AwsError("InsufficientFreeAddressesInSubnet", "The subnet does not have enough free addresses.") from None
    all_ports = []
    for row in rows:
        id = kinds.instance_id(row)
        servers.rename_new(row, name=id, hostname=row.hostname if name else id)
        launch_disks.name_root_disk(account, row, root, wanted_tags[VOLUME])
        names = (
            launch_disks.name_volumes(account, row, disks, wanted_tags[VOLUME], zone)
            if len(row.spec.block_devices) > 1 or row.spec.root_volume
            else {}
        )
        account.save(
            id,
            types={flavor.flavor_id: instance_type},
            image=image.id,
            zone=zone,
            devices=names,
            settings=images.network_support(image.properties) | settings,
            client_token=client_token,
            stop_protected=disable_api_stop,
        )
        for nic, port in zip(nics, server_ports.create_all(row, row.spec.requested_networks), strict=True):
            all_ports.append(launch_interfaces.configure(account, nic, port, is_only=len(nics) == 1))
            tags.add(account, INTERFACE.id_of(port.id), [] if nic.port else wanted_tags[INTERFACE])
        if hostname_type := settings.get("HostnameType"):
            servers.rename_new(row, name=id, hostname=instance_settings.hostname(account, row, hostname_type))
        tags.add(account, id, wanted_tags[INSTANCE])
        if profile:
            instance_profiles.attach(account, row, profile)
    items = instances.describe(account, {kinds.instance_id(row): row for row in rows}, all_ports)
    return instances.reservation(account, rows[0].reservation_id, list(items.values()))


def _image(account: Account, id: str) -> ImageRow:
    if id.startswith("resolve:ssm:"):
        return image_parameters.resolve(account, id.removeprefix("resolve:ssm:"))[1]
    if (row := account.get(kinds.IMAGE, id)).status != "active":
        raise AwsError("InvalidAMIID.Unavailable", f"The image '{id}' is not available.")
    return row


def _devices(image: ImageRow, disks: list[launch_disks.Disk]) -> tuple[str, list[Device]]:
    """Return the image ID and the block devices for the Compute service. The ID is "" if the root is a new volume."""
    root_image, devices = block_devices.normalised(image.id, [], [one.device for one in disks])
    return image.id if image.properties.get(block_devices.PROPERTY) else root_image, devices


def _zone(account: Account, name: str, subnet_id: str) -> tuple[str, str] | None:
    """Return the requested name and the zone that it selects. A subnet that was created in a zone determines both."""
    zone = (name, zones.resolve(account, name)) if name else None
    of_subnet = account.record(subnet_id).data.get("zone")
    if zone and of_subnet and zone[1] != of_subnet[1]:
        raise invalid(f"Subnet '{subnet_id}' is in the availability zone {of_subnet[0]}, not {name}.")
    return zone or of_subnet
