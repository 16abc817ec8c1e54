"""Images as the conductor, hosts and `nova0 up` use them: what an image is, and its bytes."""

from __future__ import annotations

import re
from collections.abc import Iterable
from functools import partial
from pathlib import Path
from typing import Any

from nova0.controller.db.base_table import now
from nova0.controller.db.image_tables import ImageMemberRow, ImageRemovalRow, ImageRow, ImageTaskRow
from nova0.controller.db.store import Store, Topic, notify
from nova0.controller.hooks import Hook
from nova0.controller.image import storage
from nova0.controller.image.stores.http import HttpStore
from nova0.disk_image.layout import ROOT_TAR
from nova0.objects import fields
from nova0.objects.capabilities import CONTAINER
from nova0.objects.image import ImageRef
from nova0.system.threads import offload

COPIES_IN_USE: Hook[[], set[str]] = Hook("volume_copies_in_use")
_AWAITING = ("queued", "saving")  # an upload may begin before a starting controller requeues


def ref(image_id: str) -> ImageRef | None:
    """Inside a store closure: an image as hosts know it, with kernel and ramdisk; None when it is not active."""
    row = ImageRow.one("id", image_id)
    return ref_of(row) if row is not None and row.status == "active" and row.deleted_at is None else None


def ref_of(row: ImageRow, *, with_parts: bool = True) -> ImageRef:
    properties = {key: str(value) for key, value in row.properties.items() if value is not None}
    if row.disk_format == ROOT_TAR:
        properties.setdefault("hw_vm_mode", CONTAINER)
    parts: dict[str, ImageRef] = {}
    for part in ("kernel", "ramdisk") if with_parts else ():
        part_id = properties.get(f"{part}_id")
        found = ImageRow.get_or_none(ImageRow.id == part_id, ImageRow.status == "active") if part_id else None
        if found is not None:
            parts[part] = ref_of(found, with_parts=False)
    return ImageRef(
        id=row.id,
        name=fields.name(row.name or ""),
        size=row.size or 0,
        sha512=row.sha512 or "",
        disk_format=row.disk_format or "raw",
        container_format=row.container_format or "bare",
        min_disk_gb=row.min_disk,
        min_ram_mb=row.min_ram,
        properties=_fitting(properties),
        **parts,
    )


def _fitting(properties: dict[str, Any]) -> dict[str, Any]:
    """Those in whose names and values a host would find no control characters."""
    return {
        key: value
        for key, value in properties.items()
        if not fields.holds_control(key) and not fields.holds_control(re.sub(r"[\t\r\n]", "", str(value)))
    }


def turn(image_id: str, before: str, after: str) -> None:
    """Inside a store closure: from one status to another; an image in a third stays as it is."""
    ImageRow.update(status=after, updated_at=now()).where(ImageRow.id == image_id, ImageRow.status == before).execute()


def requeue() -> None:
    """Inside a store closure, when a controller starts: no upload of its earlier run goes on."""
    ImageRow.update(status="queued").where(ImageRow.status == "saving").execute()


def sweep(store: Store, state_dir: Path) -> None:
    """What a request left undone when its worker died or the store went away: an image whose upload is over is queued
    again, and the bytes of deleted ones go."""
    remove_deleted(store, state_dir)
    left: Any = ImageRow.select(ImageRow.id).where(ImageRow.status == "saving")
    for (image_id,) in store.read(lambda: list(left.tuples())):
        if not storage.names_a_file(image_id):
            continue
        with storage.abandoned(state_dir, image_id) as is_over:
            if is_over:
                store.write(partial(turn, image_id, "saving", "queued"))


def delete(image_id: str) -> None:
    """Inside a store closure; `remove_deleted` follows."""
    at, row = now(), ImageRow.one("id", image_id)
    remove_later(image_id, set(row.stored_in() if row else ()) - {storage.FILE})
    gone: dict[str, Any] = {"status": "deleted", "properties": {}, "tags": [], "location": None}
    ImageRow.change({"id": image_id, "deleted_at": None}, deleted_at=at, updated_at=at, **gone)
    ImageMemberRow.delete().where(ImageMemberRow.image_id == image_id).execute()
    ImageTaskRow.delete().where(ImageTaskRow.image_id == image_id).execute()
    notify(Topic.IMAGES)


def remove_later(image_id: str, stores: Iterable[str]) -> None:
    """Inside a store closure: its bytes go from these image stores, unless `list_stores` comes first."""
    for name in set(stores) - {HttpStore.name}:
        ImageRemovalRow.insert(image_id=image_id, store=name).on_conflict_ignore().execute()
        notify(Topic.IMAGES)


def list_stores(image_id: str, stores: Iterable[str]) -> None:
    """Inside a store closure: these are the image stores that have its bytes."""
    names = sorted(set(stores))
    located = {} if HttpStore.name in names else {"location": None}
    ImageRow.change({"id": image_id}, stores=",".join(names), updated_at=now(), **located)
    ImageRemovalRow.delete().where(ImageRemovalRow.image_id == image_id, ImageRemovalRow.store.in_(names)).execute()


def delete_empty(project_id: str) -> None:
    """Inside a store closure: a project's images that have no bytes and are not protected."""
    for row in ImageRow.select(ImageRow.id).filter(owner=project_id, status="queued", protected=False)[:]:
        delete(row.id)


def remove_deleted(store: Store, state_dir: Path) -> None:
    """The bytes of deleted images go, and those that nobody receives any more."""
    storage.remove_abandoned(state_dir)
    there = offload(lambda: {file.name.partition(".")[0] for file in storage.folder(state_dir).glob("*")})
    if copies := {name for name in there if name.startswith(storage.VOLUME_COPY)}:
        for name in sorted(copies - store.read(COPIES_IN_USE.one)):  # A restored database has forgotten these.
            offload(storage.remove, state_dir, name)
    deleted: Any = ImageRow.select(ImageRow.id).where(ImageRow.status == "deleted")
    for image_id in store.read(lambda: [id for (id,) in deleted.tuples() if id and id in there]):
        offload(storage.remove, state_dir, image_id)


def activate(image_id: str, received: storage.Received) -> bool:
    """Inside a store closure: the bytes are there. False when the image was deleted, or got its bytes, meanwhile."""
    awaits = ImageRow.status.in_((*_AWAITING, "importing"))
    is_active = (
        ImageRow.update(
            status="active",
            size=received.size,
            virtual_size=received.virtual_size,
            checksum=received.md5,
            sha512=received.sha512,
            updated_at=now(),
        )
        .where(ImageRow.id == image_id, awaits, ImageRow.deleted_at.is_null())
        .execute()
        == 1
    )
    if is_active:
        list_stores(image_id, received.stores)
    return bool(is_active)


def stage(image_id: str, received: storage.Received) -> bool:
    """As `activate`, for bytes that wait for their import. By its size they count against the quota."""
    staged = ImageRow.update(status="uploading", size=received.size, updated_at=now())
    return bool(staged.where(ImageRow.id == image_id, ImageRow.status.in_(_AWAITING)).execute())
