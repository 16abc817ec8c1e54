"""Creates the rows of a server or volume that is a copy from a backup. Call these in a transaction.

A copy never gets anything that its original holds or that would act on the original's behalf. The copy for a boot test
also has no port and no share, and belongs to TEST_PROJECT. A server has no launch time until its workflow sets one, so
backups, usage reports, evacuations and all actions except a deletion skip it.
"""

from __future__ import annotations

import base64
from collections.abc import Iterator
from typing import Any

import msgspec
from msgspec.structs import replace

from nova0.controller.compute import create, shares
from nova0.controller.db.compute_tables import InstanceRow, ShelvedFirmwareRow
from nova0.controller.db.network_tables import NetworkRow, PortRow, SecurityGroupRow
from nova0.controller.network import addresses, allocation, resources, server_ports, sharing
from nova0.controller.network import quotas as network_quotas
from nova0.controller.network.revision import ports_changed
from nova0.controller.recovery import volume_rows
from nova0.controller.volume import types, work
from nova0.controller.volume.operations.recover import RESTORING
from nova0.controller.volume.tables import VolumeRow
from nova0.controller.volume.type_tables import VolumeTypeRow
from nova0.objects import fields, oci, pci, share
from nova0.objects.backup import SavedServer, SavedVolume
from nova0.objects.backup_copy import TEST_PROJECT, CopiedServer, CopyOrder
from nova0.objects.network.exposed import label
from nova0.objects.network.topology import Port
from nova0.objects.server_properties import MOUNT, READ_ONLY, START_DELAY, START_ORDER
from nova0.objects.server_spec import ServerSpec
from nova0.objects.states import TaskState, VmState

_PCI_DEVICES = "pci_passthrough:alias"


def create_volume(order: CopyOrder, new_id: str) -> VolumeRow:
    """Create the row of one of the order's volumes, without a pool. Raise ApiError."""
    saved = order.volumes[new_id]
    label = replace(saved.label, id=new_id, name=_volume_name(order, saved))
    if order.is_test:
        label = replace(label, project_id=TEST_PROJECT, user_id=TEST_PROJECT, type_id=_test_type(saved).id)
    row = volume_rows.create(replace(saved, label=label, plans=[]))
    work.change(row, status=RESTORING)
    return row


def create_server(order: CopyOrder, server: CopiedServer) -> list[str]:
    """Create a server without a host, with its ports and attachments. Return what is left out. Raise ApiError."""
    saved, instance, left_out = server.saved, server.saved.instance, list[str]()
    project_id, user_id = (TEST_PROJECT, TEST_PROJECT) if order.is_test else (instance.project_id, instance.user_id)
    networks, tags = list[dict[str, str]](), instance.device_tags
    for port in () if order.is_test else instance.ports:
        if _create_port(server, port, len(networks), left_out):
            networks.append({"uuid": port.network_id} | ({"tag": tags[port.mac]} if port.mac in tags else {}))
    ports_changed(server_ports.rows_of(server.new_id))
    spec = _spec(order, saved, networks, _attach_volumes(order, server, left_out))
    metadata = {name: value for name, value in instance.metadata.items() if _is_copied(name, is_test=order.is_test)}
    InstanceRow.create(
        uuid=server.new_id,
        name=order.name,
        hostname=create.hostname_from(order.name, server.new_id),
        project_id=project_id,
        user_id=user_id,
        reservation_id=f"r-{server.new_id[:8]}",
        spec=spec,
        metadata=metadata,
        user_data=_user_data(saved, is_test=order.is_test),
        vm_state=VmState.BUILDING,
        task_state=TaskState.SPAWNING,
    )
    if spec.devices.keeps_state:
        ShelvedFirmwareRow.create(instance_uuid=server.new_id, state=server.firmware)
    left_out += [f"share {one.name}" for one in instance.shares if one not in spec.shares]
    left_out += [f"property {name}" for name in sorted(instance.metadata.keys() - metadata.keys())]
    return [*left_out, *_never_copied(saved)]


def _test_type(saved: SavedVolume) -> VolumeTypeRow:
    """Return the type of a boot test's copy, which avoids the scarce replicated storage if another type fits."""
    kind = volume_rows.type_for(saved)
    candidates = (kind, types.default_of(TEST_PROJECT), *types.everything())
    return next((one for one in candidates if types.are_alike(one, kind) and not types.is_replicated(one)), kind)


def _volume_name(order: CopyOrder, saved: SavedVolume) -> str:
    if order.server is None:
        return order.name
    device = next(one.device for one in order.server.saved.instance.volumes if one.volume_id == saved.label.id)
    return fields.name(f"{order.name}-{saved.label.name or device}")


def _is_copied(name: str, *, is_test: bool) -> bool:
    """Return whether a copy gets a server property. An expiry time, for example, could delete the copy at once."""
    if is_test:
        return name.startswith(MOUNT)
    return not name.startswith("nova0:") or name.startswith((MOUNT, READ_ONLY, START_ORDER, START_DELAY))


def _user_data(saved: SavedServer, *, is_test: bool) -> str | None:
    """Return only the settings of an OCI container, because cloud-init would run a script again on a new server."""
    instance = saved.instance
    if not instance.user_data or not oci.is_oci(instance.image_properties):
        return None
    if not is_test:
        return instance.user_data
    settings = msgspec.json.decode(base64.b64decode(instance.user_data).strip() or b"{}", type=oci.Settings)
    return base64.b64encode(msgspec.json.encode(replace(settings, restart="no"))).decode()


def _spec(
    order: CopyOrder, saved: SavedServer, networks: list[dict[str, str]], volumes: list[dict[str, Any]]
) -> ServerSpec:
    old = saved.spec or ServerSpec(**saved.instance.for_host())
    extra_specs = {name: value for name, value in old.flavor.extra_specs.items() if name != _PCI_DEVICES}
    readable = [one for one in old.shares if one.kind == share.DIRECTORY and one.read_only and not order.is_test]
    guest: dict[str, Any] = saved.instance.for_host() | {
        "flavor": replace(old.flavor, extra_specs=extra_specs),
        "shares": tuple(one for one in readable if not shares.obstacle(one, "")),
        "cdrom": old.cdrom.holding(None) if old.cdrom and order.is_test else old.cdrom,  # A test must boot the disk.
        "metadata_options": replace(old.metadata_options, has_profile=False),
        "rescue": None,
        "files": {},
        "disk": "",
        "launch_index": 0,
    }
    return ServerSpec(
        **guest,
        description=old.description,
        zone=old.zone,
        requested_networks=networks or "none",
        block_devices=[*(one for one in old.block_devices if one.get("destination_type") == "local"), *volumes],
        root_device_name=old.root_device_name,
        disk_config=old.disk_config,
    )


def _attach_volumes(order: CopyOrder, server: CopiedServer, left_out: list[str]) -> list[dict[str, Any]]:
    """Attach the new volumes like the old ones, and return their block device mappings."""
    new_ids, mappings = {saved.label.id: id for id, saved in order.volumes.items()}, list[dict[str, Any]]()
    for one in server.saved.instance.volumes:
        if one.volume_id not in new_ids:
            left_out.append(f"volume {one.volume_id} on {one.device} (it is not in the backup)")
            continue
        # The workflow corrects `delete_on_termination` when the copy is complete.
        volume_rows.attach(one, server.new_id, volume_id=new_ids[one.volume_id], delete_on_termination=True)
        mappings.append(
            {
                "source_type": "volume",
                "destination_type": "volume",
                "uuid": new_ids[one.volume_id],
                "boot_index": -1 if one.boot_index is None else one.boot_index,
                "delete_on_termination": one.volume_id in server.saved.delete_on_termination,
            }
        )
    return mappings


def _create_port(server: CopiedServer, port: Port, position: int, left_out: list[str]) -> bool:
    """Create a port like a saved one, with new addresses. Return False if the project cannot use its network."""
    saved, project_id = server.saved, server.saved.instance.project_id
    network, subnets = NetworkRow.one("id", port.network_id), allocation.subnets_of(port.network_id)
    is_allowed = network is not None and (
        network.project_id == project_id
        or sharing.is_shared(network, project_id)
        or PortRow.one("id", port.id) is not None  # An administrator has put the original on this network.
    )
    if network is None or not subnets or not is_allowed:
        left_out.append(f"the port on network {port.network_name} (the project no longer has that network)")
        return False
    own_group, groups = saved.relations.group, list[str]()
    for id in saved.port_groups.get(port.id, ()):
        if own_group and id == own_group.id:
            left_out.append("the original's own firewall rules")
        elif SecurityGroupRow.one("id", id):
            groups.append(id)
        else:
            left_out.append(f"security group {saved.relations.group_names.get(id, id)} (it was deleted)")
    left_out += [f"allowed address pair {one.address}" for one in port.pairs]
    fixed: list[allocation.Fixed] = [
        {"subnet_id": one.id} for one in subnets if any(addresses.holds(one.cidr, old.ip) for old in port.addresses)
    ]
    network_quotas.check(resources.PORT, project_id)
    allocation.port(
        network,
        fixed=fixed or ([{}] if port.addresses else []),
        project_id=project_id,
        device_id=server.new_id,
        device_owner=f"compute:{saved.instance.availability_zone}",
        position=position,
        port_security_enabled=port.port_security,
        security_groups=groups if port.port_security else [],
        made_by_us=True,
    )
    return True


def _never_copied(saved: SavedServer) -> Iterator[str]:
    instance, relations = saved.instance, saved.relations
    yield from (f"floating IP {one.address}" for one in relations.floating_ips)
    yield from (f"the forwarding of port {one.external_port}" for one in relations.forwardings)
    for exposed in (*relations.exposed_ports, *relations.extended_ports):
        yield f"exposed port {label(exposed.port, exposed.protocol)}"
    yield from (f"PCI device {alias.lower()}" for alias in pci.requested(instance.flavor))
    yield from (f"tag {one}" for one in saved.tags)
    yield from (f"snapshot {one}" for one in saved.snapshots)
    if relations.server_group:
        yield f"server group {relations.server_group}"
    if instance.metadata_options.has_profile:
        yield "the instance profile"
    if instance.user_data and not oci.is_oci(instance.image_properties):
        yield "the user data"
