"""Describes instances, and starts, stops, reboots and terminates them."""

from __future__ import annotations

import base64
from collections import defaultdict
from collections.abc import Callable, Sequence
from typing import Any

from nova0.controller.caller import Caller
from nova0.controller.compute.service import server_actions, servers
from nova0.controller.db.base_table import now
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.network_tables import PortRow
from nova0.controller.ec2 import instance_types, kinds, transitions, zones
from nova0.controller.ec2.account import Account, Item, rows_in, unsupported
from nova0.controller.ec2.actions import (
    images,
    instance_profiles,
    instance_settings,
    interfaces,
    metadata_options,
    snapshots,
    tags,
    volumes,
)
from nova0.controller.ec2.filters import UNREPORTED, Query
from nova0.controller.ec2.kinds import INSTANCE
from nova0.controller.ec2.registry import action
from nova0.controller.errors import AwsError
from nova0.controller.formats.times import timestamp
from nova0.controller.hosts import privacy
from nova0.controller.servers import instances
from nova0.controller.volume.servers import life
from nova0.controller.volume.tables import VolumeAttachmentRow
from nova0.objects.states import PowerState, TaskState, VmState

ACTION = "compute POST /servers/{id}/action"
CONSOLE_BYTES = 64 << 10
_CODES = {"pending": 0, "running": 16, "shutting-down": 32, "terminated": 48, "stopping": 64, "stopped": 80}
_TASKS: dict[str | None, str] = {
    **dict.fromkeys((TaskState.DELETING, TaskState.SOFT_DELETING), "shutting-down"),
    **dict.fromkeys((TaskState.POWERING_OFF, TaskState.PAUSING, TaskState.SUSPENDING, TaskState.SHELVING), "stopping"),
    **dict.fromkeys((TaskState.POWERING_ON, TaskState.UNPAUSING, TaskState.RESUMING, TaskState.UNSHELVING), "pending"),
}
_STARTS: dict[str, Callable[[Caller, str], Any]] = {
    VmState.PAUSED: server_actions.unpause,
    VmState.SUSPENDED: server_actions.resume,
    VmState.SHELVED: server_actions.unshelve,
    VmState.SHELVED_OFFLOADED: server_actions.unshelve,
}
_ADDRESSES = "NetworkInterfaces.PrivateIpAddresses"
_FILTERS = f"""
    reservation-id owner-id ip-address=PublicIpAddress dns-name=PublicDnsName launch-index=AmiLaunchIndex
    instance-state-name=State.Name instance-state-code=State.Code reason=StateTransitionReason tenancy=Placement.Tenancy
    availability-zone=Placement.AvailabilityZone availability-zone-id=Placement.AvailabilityZoneId
    group-id=SecurityGroups.GroupId group-name=SecurityGroups.GroupName
    instance.group-id=SecurityGroups.GroupId instance.group-name=SecurityGroups.GroupName
    network-interface.availability-zone=Placement.AvailabilityZone network-interface.attachment.instance-id=InstanceId
    network-interface.attachment.instance-owner-id=NetworkInterfaces.OwnerId
    network-interface.addresses.primary={_ADDRESSES}.Primary
    network-interface.addresses.private-ip-address={_ADDRESSES}.PrivateIpAddress
    network-interface.addresses.private-dns-name={_ADDRESSES}.PrivateDnsName
    network-interface.addresses.association.ip-owner-id={_ADDRESSES}.Association.IpOwnerId
    network-interface.addresses.association.public-dns-name={_ADDRESSES}.Association.PublicDnsName
    network-interface.addresses.association.public-ip={_ADDRESSES}.Association.PublicIp
    network-interface.association.allocation-id={UNREPORTED}.Association.AllocationId
    network-interface.association.association-id={UNREPORTED}.Association.AssociationId
    network-interface.addresses.association.allocation-id={UNREPORTED}.PrivateIpAddresses.Association.AllocationId
    network-interface.addresses.association.association-id={UNREPORTED}.PrivateIpAddresses.Association.AssociationId
    network-interface.tag-key={UNREPORTED}.TagSet.Key network-interface.tag-value={UNREPORTED}.TagSet.Value
    network-interface.requester-managed={UNREPORTED}.RequesterManaged
    metadata-options.http-protocol-ipv4=MetadataOptions.HttpEndpoint
"""


@action(fixed=volumes.ALL_RESOURCES)
def describe_instances(account: Account, query: Query, instance_ids: Sequence[str] = ()) -> Item:
    rows = account.select(INSTANCE, instance_ids)
    items = describe(account, rows)
    for id, item in items.items():
        item |= {"ReservationId": rows[id].reservation_id, "OwnerId": account.id}  # The filters need these.
    if any(one.get("Name", "").startswith("network-interface.") for one in query.filters):
        details = interfaces.describe(account, list(account.all(kinds.INTERFACE).values()))
        for item in items.values():
            item[UNREPORTED] = [details.get(one["NetworkInterfaceId"]) for one in item["NetworkInterfaces"]]
    page, reserved = query.page("Reservations", items, _FILTERS), defaultdict(list)
    for item in page["Reservations"]:
        del item["OwnerId"]
        reserved[item.pop("ReservationId")].append(item)
    return page | {"Reservations": [reservation(account, id, each) for id, each in reserved.items()]}


@action(fixed=volumes.ALL_RESOURCES)
def describe_instance_status(
    account: Account, query: Query, instance_ids: Sequence[str] = (), include_all_instances: bool = False
) -> Item:
    """The system check passes if the host or the cell is reachable, and the instance check if the guest runs."""
    rows, result = account.select(INSTANCE, instance_ids), dict[str, Any]()
    placed = {id: zones.shown(account, id, row.availability_zone) for id, row in rows.items()}
    names = "instance-status.reachability=InstanceStatus.Details.Status "
    names += "system-status.reachability=SystemStatus.Details.Status"

    def check(row: InstanceRow, is_ok: bool) -> Item:
        if state_of(row) != "running":
            return {"Status": "not-applicable"}
        if row.unreachable_cell:
            return {"Status": "insufficient-data", "Details": [{"Name": "reachability", "Status": "insufficient-data"}]}
        return {
            "Status": "ok" if is_ok else "impaired",
            "Details": [{"Name": "reachability", "Status": "passed" if is_ok else "failed"}],
        }

    def finish(caller: Caller) -> None:
        alive = {one.host for one in caller.services.hosts.all() if one.alive}
        reachable = {id for id, row in rows.items() if row.cell or row.host in alive}
        items = {
            id: {"InstanceId": id, **zones.members(account, placed[id]), "InstanceState": _state(row)}
            | {"SystemStatus": check(row, id in reachable)}
            | {"InstanceStatus": check(row, id in reachable and row.power_state == PowerState.RUNNING)}
            for id, row in rows.items()
            if include_all_instances or state_of(row) == "running"
        }
        result.update(query.page("InstanceStatuses", items, names, tags=""))

    account.after_commit.append(finish)
    return result


@action(f"{ACTION} os-start")
def start_instances(account: Account, instance_ids: list[str]) -> Item:
    def start(row: InstanceRow) -> None:
        if state_of(row) not in ("pending", "running"):
            _require(row, "stopped")
            _STARTS.get(row.vm_state, server_actions.start)(account.caller, row.uuid)

    return {"StartingInstances": _change(account, instance_ids, start)}


@action(f"{ACTION} os-stop", fixed={"Force": (True,)})  # A guest that does not shut down is always powered off.
def stop_instances(account: Account, instance_ids: list[str], skip_os_shutdown: bool = False) -> Item:
    def stop(row: InstanceRow) -> None:
        if account.record(kinds.instance_id(row)).data.get("stop_protected"):
            raise _protected(row, "stopped", "disableApiStop")
        if state_of(row) not in ("stopping", "stopped"):
            _require(row, "running")
            server_actions.stop(account.caller, row.uuid, hard=skip_os_shutdown)

    return {"StoppingInstances": _change(account, instance_ids, stop)}


@action(f"{ACTION} reboot")
def reboot_instances(account: Account, instance_ids: list[str]) -> None:
    for row in account.select(INSTANCE, instance_ids).values():
        _require(row, "running")
        with transitions.state_errors(row):
            server_actions.reboot(account.caller, row.uuid)


@action("compute DELETE /servers/{id}")
def terminate_instances(
    account: Account, instance_ids: list[str], force: bool = False, skip_os_shutdown: bool | None = None
) -> Item:
    def shuts_down(row: InstanceRow) -> bool:
        if force or skip_os_shutdown or row.launched_at is None:
            return False
        if skip_os_shutdown is None:
            return life.leaves_volumes(row.uuid)
        if row.cell and state_of(row) == "running":
            raise unsupported("SkipOsShutdown=false for a running instance in a cell: stop the instance first")
        return True

    def terminate(row: InstanceRow) -> None:
        if row.deleted_at is None:
            if row.shown_spec.deletion_protected:
                raise _protected(row, "terminated", "disableApiTermination")
            snapshots.refuse_while_copied(account, row)
            servers.delete(account.caller, row.uuid, shut_down=shuts_down(row))

    return {"TerminatingInstances": _change(account, instance_ids, terminate)}


@action(f"{ACTION} os-getConsoleOutput", fixed={"Latest": (True,)})
def get_console_output(account: Account, instance_id: str) -> Item:
    row, result = (
        instances.require_local(account.get(INSTANCE, instance_id)),
        {"InstanceId": instance_id, "Timestamp": timestamp(now())},
    )

    def read(caller: Caller) -> None:
        text = server_actions.console_output(caller, row.uuid).encode()[-CONSOLE_BYTES:]
        result["Output"] = base64.b64encode(text).decode()

    if row.host and row.launched_at and row.deleted_at is None:
        account.after_commit.append(read)
    return result


@action()
def get_password_data(account: Account, instance_id: str) -> Item:
    password = instances.require_local(account.get(INSTANCE, instance_id)).encrypted_password or ""
    return {"InstanceId": instance_id, "Timestamp": timestamp(now()), "PasswordData": password}


def state_of(row: InstanceRow) -> str:
    if row.deleted_at is not None or row.vm_state == VmState.SOFT_DELETED:
        return "terminated"
    if row.task_state in _TASKS:
        return _TASKS[row.task_state]
    if row.vm_state == VmState.BUILDING:
        return "pending"
    if row.vm_state == VmState.ERROR and row.launched_at is None:
        return "terminated"
    is_up = row.vm_state in (VmState.RESIZED, VmState.ERROR) and row.power_state == PowerState.RUNNING
    return "running" if is_up or row.vm_state in (VmState.ACTIVE, VmState.RESCUED) else "stopped"


def reservation(account: Account, id: str, items: list[Item]) -> Item:
    return {"ReservationId": id, "OwnerId": account.id, "Groups": [], "Instances": items}


def describe(account: Account, rows: dict[str, InstanceRow], ports: list[PortRow] | None = None) -> dict[str, Item]:
    """Describe instances by ID. A caller that already has all their ports can pass them, in order."""
    uuids, attached, disks = [row.uuid for row in rows.values()], defaultdict(list), defaultdict(list)
    if ports is None:
        found = rows_in(PortRow, "device_id", uuids, "substr(device_owner, 1, 8) = 'compute:'")
        ports = sorted(found, key=lambda one: one.position)
    summaries = interfaces.summaries(account, ports)
    for port in ports:
        attached[port.device_id].append(summaries[port.id])
    for disk in rows_in(VolumeAttachmentRow, "server_id", uuids, "device IS NOT NULL AND replaces IS NULL"):
        disks[disk.server_id].append(disk)
    faults = instances.faults_of(row.uuid for row in rows.values() if row.vm_state == VmState.ERROR)
    items = {id: _describe(account, id, row, attached[row.uuid], disks[row.uuid]) for id, row in rows.items()}
    events = transitions.events_of(row for row in rows.values() if row.launched_at or state_of(row) != "pending")
    for id, row in rows.items():
        items[id] |= transitions.shown(row, state_of(row), events[row.uuid])
        if fault := faults.get(row.uuid):
            message = privacy.for_caller(account.caller.context, fault.message)
            code = "Server.InsufficientInstanceCapacity" if "No valid host" in message else "Server.InternalError"
            items[id]["StateReason"] = {"Code": code, "Message": f"{code}: {message}"}
    return items


def _describe(account: Account, id: str, row: InstanceRow, nics: list[Item], disks: list[VolumeAttachmentRow]) -> Item:
    spec, first = row.shown_spec, nics[0] if nics else _reported_interface(row)
    public, data = first.get("Association") or {}, account.record(id).data
    image = row.image_id or data.get("image") or spec.image_properties.get("image_id")
    return {
        "InstanceId": id,
        "ImageId": kinds.image_id(account, image) if image else "",
        "InstanceType": instance_types.of(account, row),
        "State": _state(row),
        "AmiLaunchIndex": row.launch_index or 0,
        "ClientToken": data.get("client_token", ""),
        "KeyName": row.key_name,
        "KernelId": images.part_id(account, row.kernel_id, "aki"),
        "RamdiskId": images.part_id(account, row.ramdisk_id, "ari"),
        **images.platform(spec.image_properties),
        **instance_settings.shown(account, id, row),
        "CurrentInstanceBootMode": images.BOOT_MODES[spec.devices.firmware],
        "UsageOperationUpdateTime": timestamp(row.created_at),
        "EnclaveOptions": {"Enabled": False},
        "HibernationOptions": {"Configured": False},
        "Placement": {
            **zones.members(account, zones.shown(account, id, row.availability_zone)),
            "GroupName": "",
            "Tenancy": "default",
        },
        "MetadataOptions": metadata_options.describe(spec.metadata_options),
        "IamInstanceProfile": instance_profiles.shown(row),
        "RootDeviceType": "ebs",
        "RootDeviceName": volumes.root_device_name(account, row, disks),
        "BlockDeviceMappings": [
            {
                "DeviceName": one["Device"],
                "Ebs": {name: one[name] for name in ("VolumeId", "AttachTime", "DeleteOnTermination")}
                | {"Status": one["State"]},
            }
            for one in volumes.attachments_of(account, row, disks)
        ],
        "VpcId": first.get("VpcId"),
        "SubnetId": first.get("SubnetId"),
        "PrivateIpAddress": first.get("PrivateIpAddress"),
        "Ipv6Address": next((one["Ipv6Address"] for one in first.get("Ipv6Addresses", ())), None),
        "PrivateDnsName": row.hostname if first else "",
        "PublicIpAddress": public.get("PublicIp"),
        "PublicDnsName": public.get("PublicDnsName", ""),
        "SourceDestCheck": first.get("SourceDestCheck"),
        "SecurityGroups": first.get("Groups", []),
        "NetworkInterfaces": nics,
        "Tags": tags.shown(account, id, row.name),
    }


def _reported_interface(row: InstanceRow) -> Item:
    """Return the addresses and groups that a cell has reported. Its networks are not VPCs of this cloud."""
    report = row.cell_report
    if report is None or not report.addresses:
        return {}
    address = next((one for one in report.addresses if ":" not in one.ip), None)
    return {
        "PrivateIpAddress": address and address.ip,
        "Association": {"PublicIp": address.floating[0]} if address and address.floating else None,
        "Groups": [
            {"GroupId": kinds.GROUP.id_of(id), "GroupName": name} for id, name in report.security_groups.items()
        ],
    }


def _state(row: InstanceRow) -> Item:
    name = state_of(row)
    return {"Code": _CODES[name], "Name": name}


def _require(row: InstanceRow, state: str) -> None:
    if state_of(row) != state:
        raise AwsError("IncorrectInstanceState", f"The instance '{kinds.instance_id(row)}' is not {state}.")


def _protected(row: InstanceRow, verb: str, attribute: str) -> AwsError:
    message = f"The instance '{kinds.instance_id(row)}' may not be {verb}. Modify its '{attribute}' attribute first."
    return AwsError("OperationNotPermitted", message)


def _change(account: Account, ids: list[str], change: Callable[[InstanceRow], None]) -> list[Item]:
    changes = []
    for id, row in account.select(INSTANCE, ids).items():
        with transitions.state_errors(row):
            change(row)
        current = _state(account.get(INSTANCE, id))  # Libcloud takes the first state in the document as the current.
        changes.append({"InstanceId": id, "CurrentState": current, "PreviousState": _state(row)})
    return changes
