"""Prepares a cell for a request on one of its servers, and records what the request has changed in this cloud."""

from __future__ import annotations

import time
from contextlib import suppress
from typing import Any

from nova0.controller.caller import Caller
from nova0.controller.cells import paths
from nova0.controller.cells.operations.cell_snapshot import CellSnapshot, SnapshotState
from nova0.controller.cells.parent import copies, images, lookup
from nova0.controller.cells.parent.client import Actor, CellUnreachable, Link
from nova0.controller.compute import create, remote_servers
from nova0.controller.compute.operations.snapshot import Snapshot
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.errors import ApiError, Conflict, Forbidden, Unimplemented
from nova0.controller.image import boot_image

IMAGE_TIMEOUT_S = 40.0  # Clients give up after a minute.


class RemoteAction:
    """One request on a server in a cell. `name` is the server action, or "" for any other request."""

    def __init__(self, caller: Caller, server: InstanceRow, name: str) -> None:
        if server.unreachable_cell:
            raise CellUnreachable(server.unreachable_cell)
        if server.cell_report is None:
            raise Conflict(f"Instance {server.uuid} is not ready: cell {server.cell} does not report it yet.")
        self._caller, self._server, self._name = caller, server, name
        self.link = Link.to(server.cell_name, caller.store, caller.services.state_dir)
        self.actor = Actor(server.project_id, caller.context.user_id, caller.context.request_id)

    def prepare(self, body: Any) -> Any:
        """Copy what the request names to the cell, and return the body to send. Raise ApiError to refuse it."""
        server, context, name = self._server, self._caller.context, self._name
        if name == "createBackup":
            raise Unimplemented(f"createBackup is not supported for a server in cell {server.cell}. Use createImage.")
        if name == "createImage" and not (server.spec.image and server.spec.image.sha512):
            why = "only that site has its image" if server.spec.image else "its root disk is a volume of that site"
            raise Unimplemented(f"Instance {server.uuid} can be snapshotted only in cell {server.cell}, because {why}.")
        if name == "unlock" and server.locked_by == "admin" and not context.is_admin:
            raise Forbidden(
                "Policy doesn't allow os_compute_api:os-lock-server:unlock:unlock_override to be performed."
            )
        if not isinstance(body, dict):
            return body
        if name == "resize":
            return body | {"flavorRef": self._reserve(str(body["flavorRef"]).rsplit("/", 1)[-1])}
        if name == "unshelve" and body.get("availability_zone"):  # The zone contains the server's site.
            zone = paths.rest(body["availability_zone"])
            return None if zone == paths.LOCAL else body | {"availability_zone": zone}
        if name == "addSecurityGroup":
            copies.send(self.link, self._caller.store, server.project_id, security_groups=[body["name"]])
        if name == "rebuild" and body.get("key_name"):
            key = self._caller.store.read(lambda: create.keypair(context, body["key_name"]))
            assert key is not None
            copies.send(self.link, self._caller.store, server.project_id, keypair=(context.user_id, key))
        image_key = {"rebuild": "imageRef", "rescue": "rescue_image_ref", "": "image_id"}.get(name, "")
        if isinstance(body.get(image_key), str):
            share_image(self._caller, self.link, self.actor, body[image_key].rsplit("/", 1)[-1])
        return body

    def succeeded(self, body: Any) -> None:
        """Record the parts of a successful request that the cell does not report."""
        server, store = self._server, self._caller.store
        if self._name == "lock" and self._caller.context.project_id != server.project_id:
            store.write(lambda: remote_servers.mark_locked_by_admin(server.uuid))
        if self._name == "rebuild" and "user_data" in body:
            store.write(lambda: remote_servers.save_user_data(server.uuid, body["user_data"]))

    def refresh(self) -> None:
        """Fetch the server's new state, which the client may read next. The monitor fetches it if this fails."""
        with suppress(ApiError):
            lookup.refresh(self.link, self._caller.services, self._server.uuid)

    def fetch_snapshot(self, body: Any, source_id: str) -> str:
        """Create the image that will hold the snapshot which the cell has begun, and return its ID."""
        server, context = self._server, self._caller.context

        def record() -> str:
            image_id: str = Snapshot.queued(server, context, body, {})["image_id"]
            state = SnapshotState(cell=server.cell_name, project_id=server.project_id, source_id=source_id)
            CellSnapshot.begin(context, image_id, state)
            return image_id

        try:
            return self._caller.store.write(record)
        except ApiError:
            with suppress(ApiError):
                self.link.request("DELETE", f"/image/v2/images/{source_id}", actor=self.actor)
            raise

    def _reserve(self, flavor_id: str) -> str:
        """Count a resize against the quota until the cell reports on it, and return the flavor's ID in the cell."""
        store, context = self._caller.store, self._caller.context
        flavor = store.read(lambda: create.flavor_for(context, flavor_id))
        copies.send(self.link, store, self._server.project_id, flavor=flavor)
        store.write(lambda: remote_servers.reserve_resize(self._server.uuid, flavor, context))
        return paths.FLAVOR_PREFIX + flavor.flavor_id


def share_image(caller: Caller, link: Link, actor: Actor, image_id: str) -> None:
    """Copy an image to a cell if the caller may use it here. Any other ID may name an image of that cell."""
    if not caller.store.read(lambda: boot_image.find(image_id, caller.context)):
        return
    caller.store.read(lambda: boot_image.ref(image_id, caller.context))  # This checks its kernel and ramdisk too.
    deadline = time.monotonic() + IMAGE_TIMEOUT_S

    def check_time() -> None:
        if time.monotonic() > deadline:
            message = f"Image {image_id} is still being copied to cell {link.name}. Repeat the request to continue."
            raise ApiError(503, message, headers={"Retry-After": "1"})

    link.watch = check_time
    try:
        images.send(link, caller.store, caller.services.state_dir, image_id, actor)
    finally:
        link.watch = lambda: None
