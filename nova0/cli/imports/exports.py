"""Turns a disk of the source cloud into a temporary image there. Nothing else writes to that cloud."""

from __future__ import annotations

from typing import Any

from nova0.cli.cloud.cloud import Cloud
from nova0.cli.failure import Failure
from nova0.cli.imports import resources

ROOT_DISK = "root-disk"  # The name of a local root disk's export ends with this.


def of_root_disk(source: Cloud, server_id: str, name: str) -> dict[str, Any]:
    """Return an active snapshot of a server's local root disk."""

    def finished() -> dict[str, Any] | None:
        for _ in resources.polls(f"the server {server_id} in {source.name}"):
            if not source.get("compute", f"/servers/{server_id}")["server"].get("OS-EXT-STS:task_state"):
                break
        return _image(source, name)

    if image := finished():
        return image
    resources.create(source, "compute", f"/servers/{server_id}/action", {"createImage": {"name": name}})
    if image := finished():
        return image
    raise Failure(f"{source.name} could not take a snapshot: see `{source.openstack} server event list {server_id}`")


def of_volume(source: Cloud, volume: dict[str, Any], name: str) -> dict[str, Any]:
    """Return an active image of a volume. Cinder does not upload an attached volume, so this uploads a copy."""

    def finished() -> dict[str, Any] | None:
        resources.settled(source, "volume", name)
        return _image(source, name)

    if image := finished():
        return image
    snapshot = resources.provide(source, "snapshot", name, {"volume_id": volume["id"], "force": True})
    copy = resources.provide(source, "volume", name, {"snapshot_id": snapshot["id"], "size": volume["size"]})
    upload = {"image_name": name, "disk_format": "qcow2", "container_format": "bare"}
    resources.create(source, resources.VOLUMES, f"/volumes/{copy['id']}/action", {"os-volume_upload_image": upload})
    if image := finished():
        return image
    raise Failure(f"{source.name} could not upload volume {volume['id']} to an image: check the image quota there")


def _image(source: Cloud, name: str) -> dict[str, Any] | None:
    """Return the active image of this name, once its producer has finished. Delete one that has failed."""
    for _ in resources.polls(f"the image {name} in {source.name}"):
        found = {one["status"]: one for one in resources.named(source, "image", name)}
        if "importing" not in found:
            break
    if found and "active" not in found:
        resources.remove(source, "image", name)
    return found.get("active")


def remove(source: Cloud, name: str) -> None:
    """Delete the temporary resources of one export."""
    for kind in ("image",) if name.endswith(ROOT_DISK) else ("image", "volume", "snapshot"):
        resources.remove(source, kind, name)
