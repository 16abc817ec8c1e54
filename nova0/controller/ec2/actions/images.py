"""Describes images, changes their attributes, and deregisters them."""

from __future__ import annotations

import math
from collections.abc import Iterator, Sequence
from dataclasses import replace

from nova0.controller.auth.aws_policy.requester import account_id
from nova0.controller.caller import Caller
from nova0.controller.db.base_table import now
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.db.store import StoreUnavailable
from nova0.controller.ec2 import image_mappings, image_parameters, instance_types, kinds, transaction, vendor_images
from nova0.controller.ec2.account import Account, Item, bad_combination, missing, unsupported
from nova0.controller.ec2.actions import snapshots, tags
from nova0.controller.ec2.filters import Query
from nova0.controller.ec2.kinds import IMAGE
from nova0.controller.ec2.registry import action
from nova0.controller.errors import ApiError, AwsError
from nova0.controller.formats.times import timestamp
from nova0.controller.image.service import images as service
from nova0.controller.servers import block_devices

PROVIDER = "amazon"  # Public images have this owner alias, so that the usual searches find them.
IMPORT_START_S = 60  # An import that has not begun after this time was interrupted.
_UPDATE = "image PATCH /images/{id}"
_FILTERS = "is-public=Public owner-alias=ImageOwnerAlias manifest-location=ImageLocation"
_PLAIN_ATTRIBUTES = (
    "BootMode",
    "DeregistrationProtection",
    "ImdsSupport",
    "LastLaunchedTime",
    "SriovNetSupport",
    "TpmSupport",
    "UefiData",
)
BOOT_MODES = {"bios": "legacy-bios", "uefi": "uefi"}
ENA, SRIOV = "ec2_ena_support", "ec2_sriov_net_support"  # These image properties have no effect.


@action(fixed={"IncludeDeprecated": (True,)})
def describe_images(
    account: Account,
    query: Query,
    image_ids: Sequence[str] = (),
    owners: Sequence[str] = (),
    executable_users: Sequence[str] = (),
    include_disabled: bool = False,
) -> Item:
    wanted, users = {account.id if one == "self" else one for one in owners}, set(executable_users)

    def is_listed(item: Item) -> bool:
        is_owned = not wanted or wanted & {item["OwnerId"], item["ImageOwnerAlias"]}
        is_executable = not users or users & {"self", account.id} or ("all" in users and item["Public"])
        return bool(is_owned and is_executable and (include_disabled or item["State"] != "disabled"))

    items = (_describe(account, id, row) for id, row in account.select(IMAGE, image_ids).items())
    result = query.page("Images", {one["ImageId"]: one for one in items if is_listed(one)}, _FILTERS)
    if result["Images"] or image_ids or query.next_token:
        return result
    published = _of_vendors(account, [*owners, *query.values("owner-id")], query.values("name"))
    ordered = {f"{position:06}": one for position, one in enumerate(published) if is_listed(one)}
    return {"Images": query.page("Images", ordered, _FILTERS)["Images"][:1]}


def _of_vendors(account: Account, owners: list[str], patterns: list[str]) -> Iterator[Item]:
    """Yield the images that the requested vendors' parameters select, once under each of the vendor's names."""
    for family in vendor_images.requested(owners, patterns):
        chosen = (image_parameters.choose(account, family.distribution, is_arm=one) for one in (False, True))
        x86, arm = (_describe(account, *one) if one else None for one in chosen)
        for name in family.names(patterns):
            if item := arm if "arm64" in name else x86:
                root, *others = item["BlockDeviceMappings"]
                root = root | {"Ebs": root["Ebs"] | {"VolumeType": vendor_images.volume_type(name)}}
                yield item | {
                    "Name": name,
                    "ImageLocation": f"{PROVIDER}/{name}",
                    "OwnerId": family.owner,
                    "ImageOwnerAlias": PROVIDER,
                    "Public": True,
                    "BlockDeviceMappings": [root, *others],
                }


@action("image DELETE /images/{id}")
def deregister_image(account: Account, image_id: str, delete_associated_snapshots: bool = False) -> Item:
    row, result = _owned(account, image_id), dict[str, object](Return=True)
    ids = dict.fromkeys(one["Ebs"]["SnapshotId"] for one in _mappings(account, image_id, row))

    def finish(caller: Caller) -> None:
        service.delete(caller, row.id)  # It also removes the file.
        if delete_associated_snapshots:
            # A role that policy_file allows to delete images may not delete snapshots for that reason alone.
            context = replace(caller.context, roles=caller.who.effective_roles - {"admin"})
            caller = replace(caller, context=context, policy_applied=False)
            result["DeleteSnapshotResults"] = [_delete_snapshot(caller, id) for id in ids if id]

    account.after_commit.append(finish)
    return result


def _delete_snapshot(caller: Caller, id: str) -> Item:
    """Delete a snapshot of a deregistered image unless another image needs it, and return the outcome."""
    code = "success"
    try:
        transaction.run(caller, "", lambda account: snapshots.delete_snapshot(account, id), write=True)
    except StoreUnavailable:
        code = "internal-error"
    except ApiError as error:
        failure = "missing-permissions" if error.code == 403 else "client-error"
        code = "skipped" if error.kind == snapshots.IN_USE else failure
    return {"SnapshotId": id, "ReturnCode": code}


@action()
def describe_image_attribute(account: Account, image_id: str, attribute: str) -> Item:
    item = _describe(account, image_id, row := account.get(IMAGE, image_id))
    for newest in InstanceRow.where("image_id = ? ORDER BY id DESC LIMIT 1", row.id, names=("created_at",)):
        item["LastLaunchedTime"] = timestamp(newest.created_at)
    values: dict[str, Item] = {
        "description": {"Description": {"Value": item["Description"]}},
        "kernel": {"KernelId": item["KernelId"] and {"Value": item["KernelId"]}},
        "ramdisk": {"RamdiskId": item["RamdiskId"] and {"Value": item["RamdiskId"]}},
        "launchPermission": {"LaunchPermissions": [{"Group": "all"}] if item["Public"] else []},
        "blockDeviceMapping": {"BlockDeviceMappings": item["BlockDeviceMappings"]},
        "productCodes": {"ProductCodes": []},
    }
    for name in _PLAIN_ATTRIBUTES:
        values[name[0].lower() + name[1:]] = {name: {"Value": item.get(name)}}
    if attribute not in values:
        raise _unknown(attribute)
    _owned(account, image_id)
    return {"ImageId": image_id, **values[attribute]}


@action(
    _UPDATE,
    members={"LaunchPermission": "Add Remove", "LaunchPermission.Add": "Group", "LaunchPermission.Remove": "Group"},
    keeps_admin_role=True,  # Publishing an image needs that role.
)
def modify_image_attribute(
    account: Account,
    image_id: str,
    attribute: str = "",
    value: str | None = None,
    description: Item | None = None,
    launch_permission: Item | None = None,
    operation_type: str = "",
    user_groups: Sequence[str] = (),
) -> None:
    if attribute in ("blockDeviceMapping", "kernel", "ramdisk"):
        raise AwsError("InvalidParameter", f"Parameter {attribute} is invalid. The attribute is not supported.")
    if attribute == "description" and not description:
        if value is None:
            raise missing("description")
        description = {"Value": value}
    if user_groups and operation_type in ("add", "remove"):
        launch_permission = {operation_type.title(): [{"Group": one} for one in user_groups]}
    if bool(description) == bool(launch_permission):
        raise bad_combination("Specify exactly one of description and launchPermission.")
    row = _owned(account, image_id)
    if description:
        service.update(account.caller, row.id, [service.Change("add", "description", description["Value"])])
    elif launch_permission:
        if any(one.get("Group") != "all" for each in launch_permission.values() for one in each):
            raise unsupported("launch permissions for a group other than all")
        _set_public(account, row, bool(launch_permission.get("Add")))


@action(_UPDATE)
def reset_image_attribute(account: Account, image_id: str, attribute: str) -> None:
    if attribute != "launchPermission":
        raise _unknown(attribute)
    _set_public(account, _owned(account, image_id), False)


def root_gb(row: ImageRow) -> int:
    """Return the smallest root disk that can hold an image."""
    return max(int(row.min_disk), math.ceil((row.virtual_size or row.size or 0) / 2**30), 1)


def platform(properties: dict[str, str]) -> Item:
    """Return the members that an image and its instances have in common."""
    is_windows = properties.get("os_type") == "windows"
    return {
        "Architecture": image_parameters.architecture(properties),
        "BootMode": BOOT_MODES.get(properties.get("hw_firmware_type", "")),
        "Hypervisor": "xen",  # AWS reports this value for its KVM-based hypervisor too.
        "Platform": "windows" if is_windows else None,
        "PlatformDetails": "Windows" if is_windows else "Linux/UNIX",
        "ProductCodes": [],
        "TpmSupport": "v2.0" if properties.get("hw_tpm_version") == "2.0" else None,
        "UsageOperation": "RunInstances:0002" if is_windows else "RunInstances",
        "VirtualizationType": "hvm",
    }


def network_support(properties: dict[str, str]) -> Item:
    return {"EnaSupport": properties.get(ENA) != "False", "SriovNetSupport": properties.get(SRIOV) or None}


def part_id(account: Account, uuid: str | None, prefix: str) -> str | None:
    """Return the ID of a kernel or a ramdisk."""
    return kinds.image_id(account, uuid, prefix) if uuid and uuid != "nokernel" else None


def _set_public(account: Account, row: ImageRow, is_public: bool) -> None:
    """Only an administrator can publish an image. A member's image becomes usable by all who know its ID."""
    public = "public" if account.caller.context.is_admin else "community"
    service.update(
        account.caller, row.id, [service.Change("replace", "visibility", public if is_public else "private")]
    )


def _owned(account: Account, id: str) -> ImageRow:
    if (row := account.get(IMAGE, id)).owner != account.project_id:
        raise AwsError("AuthFailure", f"Not authorized for image:{id}")
    return row


def _unknown(attribute: str) -> AwsError:
    return AwsError("InvalidRequest", f"The image attribute {attribute} is not supported.")


def _describe(account: Account, id: str, row: ImageRow) -> Item:
    record, owner, mappings = account.record(id), account_id(row.owner or ""), _mappings(account, id, row)
    state = {"active": "available", "deactivated": "disabled", "killed": "failed"}.get(row.status, "pending")
    failure = record.data.get("failure")
    if row.status == "queued" and record.data.get("importing") and record.created_at < now() - IMPORT_START_S:
        failure = failure or "The import was interrupted."
    return {
        "ImageId": id,
        "Name": row.name,
        "Description": row.properties.get("description") or None,
        "ImageLocation": f"{owner}/{row.name}",
        "ImageType": {"aki": "kernel", "ari": "ramdisk"}.get(id[:3], "machine"),
        "State": "failed" if failure else state,
        "StateReason": failure and {"Code": "Server.ImportFailed", "Message": failure},
        "OwnerId": owner,
        "ImageOwnerAlias": PROVIDER if row.visibility == "public" else None,
        "Public": row.visibility in ("public", "community"),
        "CreationDate": timestamp(row.created_at),
        **platform(row.properties),
        **network_support(row.properties),
        **record.data.get("origin", {}),
        "DeregistrationProtection": "enabled-without-cooldown" if row.protected else "disabled",
        "KernelId": part_id(account, row.properties.get("kernel_id"), "aki"),
        "RamdiskId": part_id(account, row.properties.get("ramdisk_id"), "ari"),
        "RootDeviceType": "ebs",
        "RootDeviceName": mappings[0]["DeviceName"],
        "BlockDeviceMappings": mappings,
        "Tags": tags.shown(account, id),
    }


def _mappings(account: Account, id: str, row: ImageRow) -> list[Item]:
    """Return the image's block device mappings, the root first. Its own data has a snapshot only if it is from one."""
    listed = sorted(block_devices.listed_in(row), key=lambda one: not image_mappings.is_root(one))
    if not (listed and image_mappings.is_root(listed[0])):
        size_gb = max(root_gb(row), instance_types.MIN_ROOT_GB)
        root = {"boot_index": 0, "volume_size": size_gb, "delete_on_termination": True}
        listed.insert(0, root | image_mappings.local_root(account, id))
    items = [{"DeviceName": image_mappings.name_of(one), "Ebs": _ebs(account, one)} for one in listed]
    items[0]["DeviceName"] = account.record(id).data.get("root_name") or image_mappings.ROOT_DEVICE
    return items


def _ebs(account: Account, mapping: Item) -> Item:
    id = image_mappings.snapshot_of(mapping)
    return image_mappings.settings_of(mapping) | {
        "SnapshotId": id or None,
        "VolumeSize": _number(mapping.get("volume_size")),
        "DeleteOnTermination": bool(mapping.get("delete_on_termination")),
        "Encrypted": bool(id) and snapshots.is_encrypted(account.all(kinds.SNAPSHOT).get(id)),
    }


def _number(value: object) -> int | None:
    return value if isinstance(value, int) else None
