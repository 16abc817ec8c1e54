"""Reads and changes the attributes of an instance."""

from __future__ import annotations

import base64
from collections.abc import Sequence
from typing import Any

from nova0.controller.compute import create
from nova0.controller.compute.service import server_actions, server_volumes, servers
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.network_tables import PortRow
from nova0.controller.ec2 import image_mappings, instance_types, kinds, root_disks, transaction, transitions
from nova0.controller.ec2.account import Account, Item, bad_combination, invalid, missing, unsupported
from nova0.controller.ec2.actions import instance_settings, instances, interfaces, volumes
from nova0.controller.ec2.kinds import INSTANCE
from nova0.controller.ec2.registry import action
from nova0.controller.errors import AwsError
from nova0.controller.network import server_ports
from nova0.controller.servers import preconditions
from nova0.controller.servers.instances import require_local
from nova0.controller.volume import attachments

MAX_USER_DATA_BYTES = 16 << 10
_BOOLEANS = ("disableApiTermination", "disableApiStop", "sourceDestCheck", "ebsOptimized", "enaSupport")
_TEXTS = ("instanceType", "instanceInitiatedShutdownBehavior", "sriovNetSupport", "userData")
_SETTINGS = {"ebsOptimized": "EbsOptimized", "enaSupport": "EnaSupport", "sriovNetSupport": "SriovNetSupport"}


@action()
def describe_instance_attribute(account: Account, instance_id: str, attribute: str) -> Item:
    row = account.get(INSTANCE, instance_id)
    item, spec = instances.describe(account, {instance_id: row})[instance_id], row.shown_spec
    if attribute in ("groupSet", "sourceDestCheck") and len(item["NetworkInterfaces"]) > 1:
        _only_port(row)
    if attribute in ("blockDeviceMapping", "sourceDestCheck"):
        require_local(row)
    values: dict[str, tuple[str, Any]] = {
        "blockDeviceMapping": ("BlockDeviceMappings", item["BlockDeviceMappings"]),
        "groupSet": ("Groups", item["SecurityGroups"]),
        "productCodes": ("ProductCodes", []),
        "disableApiStop": ("DisableApiStop", account.record(instance_id).data.get("stop_protected", False)),
        "disableApiTermination": ("DisableApiTermination", spec.deletion_protected),
        "enclaveOptions": ("EnclaveOptions", item["EnclaveOptions"]),
        **{name: (member, item[member]) for name, member in _SETTINGS.items()},
        "instanceInitiatedShutdownBehavior": (
            "InstanceInitiatedShutdownBehavior",
            "terminate" if spec.delete_on_shutdown else "stop",
        ),
        "instanceType": ("InstanceType", item["InstanceType"]),
        "kernel": ("KernelId", item["KernelId"]),
        "ramdisk": ("RamdiskId", item["RamdiskId"]),
        "rootDeviceName": ("RootDeviceName", item["RootDeviceName"]),
        "sourceDestCheck": ("SourceDestCheck", item["SourceDestCheck"]),
        "userData": ("UserData", row.user_data),
    }
    if attribute not in values:
        raise _unknown(attribute)
    if attribute == "userData":  # Like the Compute API, this keeps secrets in user data from readers.
        account.caller.authorized("", "member")
    member, value = values[attribute]
    return {"InstanceId": instance_id, member: value if isinstance(value, list | dict) else {"Value": value}}


@action(members={"BlockDeviceMappings": "DeviceName Ebs"})
def modify_instance_attribute(
    account: Account,
    instance_id: str,
    attribute: str = "",
    value: str | None = None,
    block_device_mappings: Sequence[Item] = (),
    disable_api_stop: Item | None = None,
    disable_api_termination: Item | None = None,
    groups: Sequence[str] = (),
    instance_initiated_shutdown_behavior: Item | None = None,
    instance_type: Item | None = None,
    source_dest_check: Item | None = None,
    ebs_optimized: Item | None = None,
    ena_support: Item | None = None,
    sriov_net_support: Item | None = None,
    user_data: Item | None = None,
) -> None:
    wrapped = (
        disable_api_termination,
        disable_api_stop,
        source_dest_check,
        ebs_optimized,
        ena_support,
        instance_type,
        instance_initiated_shutdown_behavior,
        sriov_net_support,
        None if user_data is None else {"Value": base64.b64encode(user_data.get("Value", b"")).decode()},
    )
    given = [(name, one["Value"]) for name, one in zip(_BOOLEANS + _TEXTS, wrapped, strict=True) if one]
    given += [(name, one) for name, one in (("groupSet", groups), ("blockDeviceMapping", block_device_mappings)) if one]
    if attribute and (value is not None or attribute not in dict(given)):
        given.append((attribute, _parsed(attribute, value)))
    if len(given) != 1:
        raise bad_combination("Specify exactly one attribute.")
    [(name, new)], row = given, account.get(INSTANCE, instance_id)
    preconditions.check("update", preconditions.UPDATE, row, account.caller.context)
    with transitions.state_errors(row):
        _modify(account, instance_id, row, name, new)


def _modify(account: Account, instance_id: str, row: InstanceRow, name: str, new: Any) -> None:
    if name in ("instanceType", "userData") and instances.state_of(row) != "stopped":
        raise AwsError("IncorrectInstanceState", f"The instance '{instance_id}' is not in the 'stopped' state.")
    if name in _SETTINGS:
        instance_settings.change(account, instance_id, {_SETTINGS[name]: new})
    elif name == "userData":
        servers.set_user_data(account.caller, row.uuid, checked_user_data(new))
    elif name == "disableApiTermination":
        servers.set_deletion_protection(account.caller, row.uuid, new)
    elif name == "instanceInitiatedShutdownBehavior":
        servers.set_delete_on_shutdown(account.caller, row.uuid, terminates(new))
    elif name == "disableApiStop":
        account.save(instance_id, stop_protected=new)
    elif name == "sourceDestCheck":
        interfaces.set_source_check(account, _only_port(row), new)
    elif name == "groupSet":
        interfaces.set_groups(account, _only_port(row), new)
    elif name == "instanceType":
        _resize(account, row, new)
    else:
        _update_mappings(account, row, new)


@action(interfaces.UPDATE)
def reset_instance_attribute(account: Account, instance_id: str, attribute: str) -> None:
    if attribute != "sourceDestCheck":
        raise _unknown(attribute)
    interfaces.set_source_check(account, _only_port(account.get(INSTANCE, instance_id)), True)


@action()
def get_instance_uefi_data(account: Account, instance_id: str) -> Item:
    """Return no data for an instance that boots with a BIOS."""
    if account.get(INSTANCE, instance_id).shown_spec.devices.firmware == "uefi":
        raise unsupported("exporting UEFI variables")
    return {"InstanceId": instance_id}


def terminates(behavior: str) -> bool:
    if behavior not in ("stop", "terminate"):
        raise invalid("InstanceInitiatedShutdownBehavior must be stop or terminate.")
    return behavior == "terminate"


def checked_user_data(text: str) -> str | None:
    if len(create.decoded(text, "Invalid BASE64 encoding of user data.")) > MAX_USER_DATA_BYTES:
        raise invalid(f"User data is limited to {MAX_USER_DATA_BYTES} bytes")
    return text or None


def _parsed(attribute: str, value: str | None) -> Any:
    if attribute not in _BOOLEANS + _TEXTS:
        raise _unknown(attribute)
    if value is None:
        raise missing("Value")
    if attribute in _BOOLEANS and value.lower() not in ("true", "false"):
        raise invalid(f"{attribute} must be true or false.")
    return value.lower() == "true" if attribute in _BOOLEANS else value


def _resize(account: Account, row: InstanceRow, name: str) -> None:
    id = kinds.instance_id(row)
    flavor = instance_types.flavor_for(account, name, row.spec.flavor.root_gb)
    account.save(id, types={row.flavor_id: instance_types.of(account, row), flavor.flavor_id: name})
    if flavor.flavor_id != row.flavor_id:
        server_actions.resize(account.caller, row.uuid, flavor.flavor_id, confirm=True, keep_root_size=True)
        account.after_commit.append(lambda caller: transaction.wait_for_server(caller, row.uuid))


def _update_mappings(account: Account, row: InstanceRow, mappings: Sequence[Item]) -> None:
    attached = {
        image_mappings.ROOT_DEVICE if one.boot_index == 0 else volumes.device_name(account, row, one): one
        for one in attachments.of_server(require_local(row).uuid)
    }
    for name, mapping in image_mappings.by_device(mappings, list(attached)).items():
        if "NoDevice" in mapping:
            raise unsupported("NoDevice for an existing instance: use DetachVolume")
        found, ebs = attached.get(name), mapping.get("Ebs", {})
        local_id = root_disks.id_of(row) if name == image_mappings.ROOT_DEVICE else None
        if local_id and ebs.get("VolumeId", local_id) == local_id:
            if not ebs.get("DeleteOnTermination", True):
                raise root_disks.refusal("DeleteOnTermination=false")
            continue
        if found is None or ebs.get("VolumeId") not in (None, kinds.VOLUME.id_of(found.volume_id)):
            raise AwsError(
                "InvalidInstanceAttributeValue", f"No such volume is attached at {mapping.get('DeviceName')}."
            )
        server_volumes.update(
            account.caller, row.uuid, found.volume_id, delete_on_termination=ebs.get("DeleteOnTermination")
        )


def _only_port(row: InstanceRow) -> PortRow:
    if len(ports := server_ports.rows_of(require_local(row).uuid)) != 1:
        message = f"The instance has {len(ports)} interfaces. Use the attribute of a network interface instead."
        raise AwsError("InvalidInstanceID", message)
    return ports[0]


def _unknown(attribute: str) -> AwsError:
    return invalid(f"Value ({attribute}) for parameter attribute is invalid. nova0 does not support it here.")
