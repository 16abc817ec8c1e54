"""Creates images from instances, S3 objects, snapshots and other images."""

from __future__ import annotations

import json
import logging
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, closing, contextmanager, suppress
from functools import partial
from itertools import chain
from typing import Any

import gevent

from nova0.controller.caller import Caller
from nova0.controller.compute.operations.snapshot import Snapshot
from nova0.controller.compute.service import server_actions
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.db.store import StoreUnavailable
from nova0.controller.ec2 import (
    image_mappings,
    instance_types,
    kinds,
    root_disks,
    transaction,
    transitions,
    volume_settings,
)
from nova0.controller.ec2.account import Account, Item, bad_combination, invalid, unsupported
from nova0.controller.ec2.actions import images, regions, snapshots, tags, volumes
from nova0.controller.ec2.image_mappings import NAME, ROOT_DEVICE
from nova0.controller.ec2.registry import action
from nova0.controller.ec2.root_disks import ROOT_SNAPSHOT
from nova0.controller.ec2.volume_settings import AWS_TYPES
from nova0.controller.errors import ApiError, AwsError
from nova0.controller.image.service import image_data
from nova0.controller.image.service import images as service
from nova0.controller.s3 import objects
from nova0.controller.servers import block_devices
from nova0.controller.servers.instances import require_local
from nova0.controller.volume import attachments
from nova0.controller.volume.servers import mappings as server_mappings
from nova0.controller.volume.tables import VolumeRow
from nova0.disk_image import layout

LOG = logging.getLogger(__name__)
_CREATE = "image POST /images"
_MEMBERS = {
    "BlockDeviceMappings": "DeviceName Ebs NoDevice",
    "BlockDeviceMappings.Ebs": image_mappings.EBS_MEMBERS,
}
Source = Callable[[Caller], AbstractContextManager[tuple[Iterator[bytes], int]]]  # It opens the data and has its size.


@action("compute POST /servers/{id}/action createImage", members=_MEMBERS, fixed={"SnapshotLocation": ("regional",)})
def create_image(
    account: Account,
    instance_id: str,
    name: str,
    description: str = "",
    no_reboot: bool = True,  # AWS reboots by default, but released versions of nova0 do not.
    block_device_mappings: Sequence[Item] = (),
    tag_specifications: Sequence[Item] = (),
) -> Item:
    """Save the root disk, and take a snapshot of each volume that `block_device_mappings` does not leave out."""
    server = require_local(account.get(kinds.INSTANCE, instance_id))
    _check_name(account, name)
    root, mappings = _of_instance(account, server, block_device_mappings)
    with transitions.state_errors(server):
        operation = server_actions.snapshot(
            account.caller,
            server.uuid,
            name,
            metadata={"description": description},
            mappings=mappings,
            reboot=not no_reboot,
        )
    state = Snapshot.state_of(operation)
    id = account.save(kinds.image_id(account, state.image_id), root=root, origin={"SourceInstanceId": instance_id}).id
    tags.add(account, id, tags.requested(tag_specifications, kinds.IMAGE, kinds.SNAPSHOT))
    for uuid in state.snapshots:
        tags.add(account, kinds.SNAPSHOT.id_of(uuid), tags.requested(tag_specifications, kinds.SNAPSHOT, kinds.IMAGE))
    return {"ImageId": id}


@action(_CREATE, members=_MEMBERS, fixed={"VirtualizationType": ("hvm",)})
def register_image(
    account: Account,
    name: str,
    image_location: str = "",
    block_device_mappings: Sequence[Item] = (),
    root_device_name: str = "",
    description: str = "",
    architecture: str = "x86_64",
    boot_mode: str = "",
    tpm_support: str = "",
    ena_support: bool = False,
    sriov_net_support: str = "",
    tag_specifications: Sequence[Item] = (),
) -> Item:
    """Register a raw or qcow2 disk that is stored as BUCKET/KEY, or a set of snapshots."""
    if bool(image_location) == bool(block_device_mappings):
        raise bad_combination("Specify exactly one of ImageLocation and BlockDeviceMappings.")
    known = {theirs: ours for ours, theirs in regions.ARCHITECTURES.items()} | {"x86_64": "x86_64"}
    if architecture not in known or boot_mode not in ("", "legacy-bios", "uefi"):
        raise invalid("Architecture must be x86_64, arm64 or i386, and BootMode must be legacy-bios or uefi.")
    wanted: Item = {"name": name, "description": description, "architecture": known[architecture]}
    wanted |= {"hw_firmware_type": boot_mode.removeprefix("legacy-")} if boot_mode else {}
    if tpm_support not in ("", "v2.0") or sriov_net_support not in ("", "simple"):
        raise invalid("TpmSupport must be v2.0, and SriovNetSupport must be simple.")
    wanted |= {"hw_tpm_version": "2.0"} if tpm_support else {}
    wanted |= {images.ENA: str(ena_support), images.SRIOV: sriov_net_support}
    root_name = root_device_name if root_device_name in image_mappings.ROOT_NAMES else None
    if image_location:
        bucket, _, key = image_location.removeprefix("s3://").removeprefix("/").partition("/")
        try:
            objects.get(account.caller, bucket, key)
        except AwsError as error:
            raise AwsError("InvalidManifest", f"{image_location} cannot be read: {error.message}") from None
        return _create(account, wanted, partial(_object, bucket, key), tag_specifications, root_name=root_name)
    root, *others = _of_snapshots(account, block_device_mappings, root_device_name)
    if (copy := account.find(ROOT_SNAPSHOT, image_mappings.snapshot_of(root))) is None:
        wanted |= {"disk_format": "raw"} | _mapping_properties([root, *others])
        return _create(account, wanted, _nothing, tag_specifications, root_name=root_name)
    wanted = _attributes(copy) | wanted | {"min_disk": root["volume_size"]} | _mapping_properties(others)
    return _create(account, wanted, partial(_image, copy), tag_specifications, root=root, root_name=root_name)


@action(_CREATE)
def copy_image(
    account: Account,
    name: str,
    source_image_id: str,
    source_region: str,
    description: str = "",
    copy_image_tags: bool = False,
    tag_specifications: Sequence[Item] = (),
) -> Item:
    """Copy an image. Every `source_region` names this cloud."""
    row = account.get(kinds.IMAGE, source_image_id)
    if row.status != "active":
        raise AwsError("InvalidAMIID.Unavailable", f"The image {source_image_id} is not available.")
    if row.owner != account.project_id and block_devices.listed_in(row):
        raise AwsError("InvalidRequest", f"The image {source_image_id} has snapshots that belong to another account.")
    wanted = _attributes(row) | {"name": name, "description": description}
    record = {"origin": {"SourceImageId": source_image_id, "SourceImageRegion": source_region}}
    record["root"] = image_mappings.local_root(account, source_image_id)
    copied = [{"ResourceType": "image", "Tags": tags.shown(account, source_image_id)}] if copy_image_tags else []
    return _create(account, wanted, partial(_image, row), [*copied, *tag_specifications], **record)


def _attributes(row: ImageRow) -> Item:
    """Return the properties and attributes that a copy of an image inherits."""
    kept = {key: value for key, value in row.properties.items() if not key.startswith(("os_glance", "img_signature"))}
    return kept | {key: getattr(row, key) for key in ("disk_format", "container_format", "min_disk", "min_ram")}


def _mapping_properties(listed: list[Item]) -> Item:
    marks = {"root_device_name": ROOT_DEVICE, "bdm_v2": "True"}
    return marks | {block_devices.PROPERTY: json.dumps(listed)} if listed else {}


def _check_name(account: Account, name: str) -> None:
    if ImageRow.where("owner = ? AND name = ? AND deleted_at IS NULL LIMIT 1", account.project_id, name):
        raise AwsError("InvalidAMIName.Duplicate", f"AMI name {name} is already in use")


def _of_instance(account: Account, server: InstanceRow, mappings: Sequence[Item]) -> tuple[Item, list[Item]]:
    """Return the mappings of a local root disk and of the volumes, merged with those of the request by device name."""
    attached = sorted(attachments.of_server(server.uuid), key=lambda one: one.device or "")
    names = {one.id: volumes.device_name(account, server, one) for one in attached if one.boot_index != 0}
    changes = image_mappings.by_device(mappings, list(names.values()))
    root = {}
    if id := root_disks.id_of(server):
        ebs = changes.get(ROOT_DEVICE, {}).get("Ebs", {})
        root = _settings_keys(account, ROOT_DEVICE, id, server, ebs)
        if not ebs.get("DeleteOnTermination", True):
            raise unsupported("DeleteOnTermination=false in the image of an instance whose root disk is not a volume")
    listed = []
    for one in attached:
        name, id = names.get(one.id, ROOT_DEVICE), kinds.VOLUME.id_of(one.volume_id)
        if "NoDevice" not in (mapping := changes.get(name, {})):
            volume, ebs = VolumeRow.known("id", one.volume_id), mapping.get("Ebs", {})
            listed.append(
                {"attachment_id": one.id, NAME: name}
                | _settings_keys(account, name, id, volume, ebs)
                | {"delete_on_termination": ebs.get("DeleteOnTermination", one.delete_on_termination)}
            )
    added = {name: one for name, one in changes.items() if name not in (ROOT_DEVICE, *names.values())}
    added = {name: one for name, one in added.items() if "NoDevice" not in one}
    free = [one for one in server_mappings.DEVICES if not attached or one > (attached[-1].device or "")]
    if len(added) > len(free):
        raise image_mappings.bad_mapping(f"An image can have at most {block_devices.MOST} volumes.")
    return root, listed + [
        _of_snapshot(account, name, one) | {"device_name": f"/dev/{device}", NAME: name}
        for device, (name, one) in zip(free, added.items(), strict=False)
    ]


def _settings_keys(account: Account, name: str, id: str, disk: VolumeRow | InstanceRow, ebs: Item) -> Item:
    """Return a disk's settings for its mapping. Refuse a change of the content, the size or the real type."""
    settings = volume_settings.changed(current := volume_settings.of(account, id, disk), ebs)
    types = AWS_TYPES if current["VolumeType"] in AWS_TYPES else (current["VolumeType"],)
    size_gb = volumes.size_of(disk)
    sizes = (None, size_gb, max(size_gb, instance_types.MIN_ROOT_GB if isinstance(disk, InstanceRow) else 0))
    if ebs.get("SnapshotId") or ebs.get("VolumeSize") not in sizes or settings["VolumeType"] not in types:
        raise image_mappings.bad_mapping(
            f"CreateImage cannot change the snapshot, the size or the type of {name}. Change them in RunInstances."
        )
    _check_encryption(name, ebs, isinstance(disk, VolumeRow) and bool(disk.key_id))
    return image_mappings.settings_keys(settings)


def _check_encryption(name: str, ebs: Item, is_encrypted: bool) -> None:
    if ebs.get("Encrypted") and not is_encrypted:
        raise unsupported(f"Encrypted for {name} in an image, because its source is not encrypted")


def _of_snapshots(account: Account, mappings: Sequence[Item], root_device_name: str) -> list[Item]:
    """Return the mappings of RegisterImage in Nova's form, the root first."""
    roots = [one | {"DeviceName": ROOT_DEVICE} for one in mappings if one.get("DeviceName") == root_device_name]
    if not roots:
        raise invalid("RootDeviceName must name one of the block device mappings.")
    others = [one for one in mappings if one.get("DeviceName") != root_device_name]
    named = image_mappings.by_device(roots + others, [one.get("DeviceName", "") for one in others])
    listed = [_of_snapshot(account, name, one) for name, one in named.items() if "NoDevice" not in one]
    if len(listed) > block_devices.MOST:
        raise image_mappings.bad_mapping(f"An image can have at most {block_devices.MOST} volumes.")
    return listed


def _of_snapshot(account: Account, name: str, mapping: Item) -> Item:
    """Return Nova's form of a mapping that names an existing snapshot."""
    ebs = mapping.get("Ebs", {})
    if not ebs.get("SnapshotId"):
        raise unsupported(f"an empty volume in an image: give {name} a SnapshotId")
    if (type_name := ebs.get("VolumeType") or "standard") not in AWS_TYPES:
        raise unsupported(f"the volume type {type_name} in an image: use {', '.join(AWS_TYPES)}")
    snapshot = account.get(root_disks.ANY_SNAPSHOT, ebs["SnapshotId"])
    if isinstance(snapshot, ImageRow):
        if name != ROOT_DEVICE or not ebs.get("DeleteOnTermination", True):
            raise unsupported("a local root disk's snapshot in an image, except as the root with DeleteOnTermination")
        least_gb, is_encrypted = snapshots.source(account, ebs["SnapshotId"], None).size_gb, False
    else:
        snapshots.require(snapshot, "creating", "available")
        least_gb, is_encrypted = snapshot.size_gb, snapshots.is_encrypted(snapshot)
    _check_encryption(name, ebs, is_encrypted)
    if (size_gb := volumes.checked_size(ebs.get("VolumeSize")) or least_gb) < least_gb:
        raise image_mappings.bad_mapping(f"The volume {name} cannot be smaller than its snapshot.")
    return {
        "snapshot_id": snapshot.id,
        "volume_size": size_gb,
        "device_name": volumes.checked_device(name),
        "boot_index": 0 if name == ROOT_DEVICE else None,
        "delete_on_termination": ebs.get("DeleteOnTermination", True),
        **image_mappings.settings_keys(volume_settings.changed(volume_settings.DEFAULT, ebs)),
    }


def _create(account: Account, wanted: Item, source: Source, tag_specifications: Sequence[Item], **record: Any) -> Item:
    _check_name(account, wanted["name"])
    row = service.create(account.caller, {"container_format": "bare", "visibility": "private"} | wanted)
    id = account.save(kinds.image_id(account, row.id, kinds.image_prefix(row)), importing=True, **record).id
    tags.add_requested(account, id, tag_specifications)
    account.after_commit.append(lambda caller: gevent.spawn(_fill, caller, row, id, source))
    return {"ImageId": id}


def _fill(caller: Caller, row: ImageRow, id: str, source: Source) -> None:
    """Copy the data in the background. The image is pending until then, and records a failure."""
    try:
        with source(caller) as (blocks, size):
            first = next(blocks, b"")
            if row.disk_format is None:
                service.update(caller, row.id, [service.Change("replace", "disk_format", layout.detect(first))])
            image_data.upload(caller, row.id, chain([first], blocks), size)
    except (ApiError, OSError, StoreUnavailable) as error:
        LOG.warning("image %s could not be filled: %s", row.id, error)
        reason = error.message if isinstance(error, ApiError) else "The data could not be copied."
        with suppress(StoreUnavailable):
            transaction.run(caller, "", lambda account: account.save(id, failure=reason), write=True)


@contextmanager
def _object(bucket: str, key: str, caller: Caller) -> Iterator[tuple[Iterator[bytes], int]]:
    row, reader = objects.open_for_reading(caller, bucket, key)
    with closing(reader):
        yield reader.read(0, row.size), row.size


@contextmanager
def _image(row: ImageRow, caller: Caller) -> Iterator[tuple[Iterator[bytes], int]]:
    image_data.get_downloadable(caller, row.id)
    yield image_data.read(caller, row, 0, row.size or 0), row.size or 0


@contextmanager
def _nothing(caller: Caller) -> Iterator[tuple[Iterator[bytes], int]]:
    yield iter(()), 0
