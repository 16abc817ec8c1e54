"""Creates images from instances, S3 objects, snapshots and other images."""

from __future__ import annotations

import json
import logging
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, closing, contextmanager, suppress
from functools import partial
from itertools import chain

import gevent

from nova0.controller.caller import Caller
from nova0.controller.compute import block_devices
from nova0.controller.compute.operations.snapshot import Snapshot
from nova0.controller.compute.service import server_actions
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.db.store import StoreUnavailable
from nova0.controller.ec2 import kinds, transaction
from nova0.controller.ec2.account import Account, Item, bad_combination, invalid
from nova0.controller.ec2.actions import images, regions, tags, volumes
from nova0.controller.ec2.registry import action
from nova0.controller.errors import ApiError, AwsError
from nova0.controller.image.service import image_data
from nova0.controller.image.service import images as service
from nova0.controller.s3 import objects
from nova0.disk_image import layout

LOG = logging.getLogger(__name__)
_CREATE = "image POST /images"
Source = Callable[[Caller], AbstractContextManager[tuple[Iterator[bytes], int]]]  # It opens the data and has its size.


@action("compute POST /servers/{id}/action createImage", fixed={"NoReboot": (True,)})
def create_image(
    account: Account, instance_id: str, name: str, description: str = "", tag_specifications: Sequence[Item] = ()
) -> Item:
    server = account.get(kinds.INSTANCE, instance_id)
    _check_name(account, name)
    operation = server_actions.snapshot(account.caller, server.uuid, name, metadata={"description": description})
    state = Snapshot.state_of(operation)
    id = kinds.image_id(account, state.image_id)
    tags.add(account, id, tags.requested(tag_specifications, kinds.IMAGE, kinds.SNAPSHOT))
    for uuid in state.snapshots:
        tags.add(account, kinds.SNAPSHOT.id_of(uuid), tags.requested(tag_specifications, kinds.SNAPSHOT, kinds.IMAGE))
    return {"ImageId": id}


@action(
    _CREATE,
    members={
        "BlockDeviceMappings": "DeviceName Ebs",
        "BlockDeviceMappings.Ebs": "SnapshotId VolumeSize DeleteOnTermination",
    },
    fixed={"VirtualizationType": ("hvm",), "BlockDeviceMappings.Ebs.VolumeType": volumes.GENERAL_TYPES},
)
def register_image(
    account: Account,
    name: str,
    image_location: str = "",
    block_device_mappings: Sequence[Item] = (),
    root_device_name: str = "",
    description: str = "",
    architecture: str = "x86_64",
    boot_mode: str = "",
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
    if image_location:
        bucket, _, key = image_location.removeprefix("s3://").removeprefix("/").partition("/")
        try:
            objects.get(account.caller, bucket, key)
        except AwsError as error:
            raise AwsError("InvalidManifest", f"{image_location} cannot be read: {error.message}") from None
        return _create(account, wanted, partial(_object, bucket, key), tag_specifications)
    wanted |= _of_snapshots(account, block_device_mappings, root_device_name)
    return _create(account, wanted, _nothing, tag_specifications)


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
    wanted = {key: value for key, value in row.properties.items() if not key.startswith(("os_glance", "img_signature"))}
    wanted |= {key: getattr(row, key) for key in ("disk_format", "container_format", "min_disk", "min_ram")}
    wanted |= {"name": name, "description": description}
    copied = [{"ResourceType": "image", "Tags": tags.shown(account, source_image_id)}] if copy_image_tags else []
    return _create(account, wanted, partial(_image, row), [*copied, *tag_specifications])


def _check_name(account: Account, name: str) -> None:
    if ImageRow.where("owner = ? AND name = ? AND deleted_at IS NULL LIMIT 1", account.project_id, name):
        raise AwsError("InvalidAMIName.Duplicate", f"AMI name {name} is already in use")


def _of_snapshots(account: Account, mappings: Sequence[Item], root_device_name: str) -> Item:
    listed, has_root = [], False
    for one in mappings:
        ebs, is_root = one.get("Ebs", {}), one.get("DeviceName") == root_device_name
        snapshot = account.get(kinds.SNAPSHOT, ebs.get("SnapshotId", ""))
        name = images.ROOT_DEVICE if is_root else volumes.checked_device(one.get("DeviceName", ""))
        listed.append(
            {"snapshot_id": snapshot.id, "volume_size": volumes.checked_size(ebs.get("VolumeSize")) or snapshot.size_gb}
            | {"device_name": name, "boot_index": 0 if is_root else None}
            | {"delete_on_termination": ebs.get("DeleteOnTermination", True)}
        )
        has_root |= is_root
    if not has_root:
        raise invalid("RootDeviceName must name one of the block device mappings.")
    marks = {"root_device_name": images.ROOT_DEVICE, "bdm_v2": "True", "disk_format": "raw"}
    return marks | {block_devices.PROPERTY: json.dumps(listed)}


def _create(account: Account, wanted: Item, source: Source, tag_specifications: Sequence[Item]) -> Item:
    _check_name(account, wanted["name"])
    row = service.create(account.caller, {"container_format": "bare", "visibility": "private"} | wanted)
    id = account.save(kinds.image_id(account, row.id, kinds.image_prefix(row)), importing=True).id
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
