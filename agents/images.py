"""Image bytes for hosts: from here, and from hosts that have fetched them before."""

from __future__ import annotations

import random
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import gevent
from gevent.event import AsyncResult

from nova0.controller.assembly import Controller
from nova0.controller.db.compute_tables import ClaimRow, InstanceRow
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.image import cache, storage
from nova0.controller.image import catalogue as images
from nova0.controller.image.stores.base import ImageStoreFailed
from nova0.controller.volume import work
from nova0.controller.volume.tables import VolumeRow
from nova0.controller.workflows.cache_images import CacheImages
from nova0.mesh.errors import NotAllowed
from nova0.mesh.streams.contents import Contents
from nova0.mesh.streams.files import Files
from nova0.mesh.streams.tickets import Ticket
from nova0.objects.errors import ImageUnusable
from nova0.objects.image import ImageHolders, ImageRef
from nova0.rpcapi.compute import ComputeAPI
from nova0.rpcapi.images import ImagesAPI

OTHERS = 3  # hosts named as holders besides the controller; more make nothing faster
TICKET_S = 60.0
WAIT_S = 0.2  # of a call, for an image that is being fetched: calls at work are few, and its sender may be slow
FAILED_S = 5.0  # a fetch that failed is the answer for so long, so that each host that waits learns of it


class ImagesAgent(ImagesAPI):
    """A host can read only the images of its servers and volumes, and those that an administrator caches on it."""

    def __init__(self, controller: Controller) -> None:
        self.controller, self.store = controller, controller.store
        self.files = Files(controller.bus)
        self._allowed: set[tuple[str, str]] = set()
        self._coming: dict[str, AsyncResult] = {}

    def stat(self, image_id: str) -> ImageRef:
        self._check(image_id)
        found = self.store.read(lambda: images.ref(image_id))
        if found is None:
            raise ImageUnusable(f"image {image_id} is not active: see `openstack image show {image_id}`")
        return found

    def holders(self, image_id: str) -> ImageHolders:
        self._check(image_id)
        me, asker = self.controller.bus.host, self.controller.bus.caller().host
        known = self._contents(image_id)
        # whoever was let to it since this controller started has it, or soon will; it says so itself
        others = [host for host, image in self._allowed if image == image_id and host not in (me, asker)]
        some = random.sample(others, min(OTHERS, len(others)))
        return ImageHolders(size=known.size, digest=known.digest, holders=[me, *some])

    def ticket(self, image_id: str, holder: str) -> Ticket:
        self._check(image_id)
        bus = self.controller.bus
        node = bus.caller().node
        if holder == bus.host:
            with self._file(image_id) as path:
                return self.files.offer(path, peer=node, expires_s=TICKET_S).ticket
        if (holder, image_id) not in self._allowed or holder == bus.caller().host:
            raise ImageUnusable(f"{holder} never fetched image {image_id}, or is the caller itself")
        given = bus.stub(ComputeAPI, holder).offer_image(image_id, self._contents(image_id).digest, node)
        given.check_of(holder)
        return given

    def _contents(self, image_id: str) -> Contents:
        with self._file(image_id) as path:
            return self.files.contents(path)

    @contextmanager
    def _file(self, image_id: str) -> Iterator[Path]:
        image = self.store.read(lambda: ImageRow.one("id", image_id))
        try:
            yield self._here(image)
        except (ImageStoreFailed, storage.StorageFull) as error:
            raise ImageUnusable(f"image {image_id}: {error}") from error
        except OSError as error:
            raise ImageUnusable(
                f"image {image_id}: cannot read the image file on {self.controller.bus.host}: {error.strerror}: "
                "upload it again"
            ) from error

    def _here(self, image: ImageRow | None) -> Path:
        if image is None or cache.is_here(self.controller.services.state_dir, image):
            return cache.file_of(self.controller.services.state_dir, image)
        coming = self._coming.get(image.id)
        if coming is None:
            coming = self._coming[image.id] = AsyncResult()
            gevent.spawn(self._fetch, image, coming)
        coming.wait(WAIT_S)
        if not coming.ready():
            raise ImageUnusable(f"image {image.id} is being fetched from its image store", coming=True)
        path: Path = coming.get()
        return path

    def _fetch(self, image: ImageRow, coming: AsyncResult) -> None:
        try:
            coming.set(cache.file_of(self.controller.services.state_dir, image))
        except Exception as error:  # noqa: BLE001 - raised where it is waited for
            coming.set_exception(error)
            gevent.sleep(FAILED_S)
        finally:
            del self._coming[image.id]

    def _check(self, image_id: str) -> None:
        host = self.controller.bus.caller().host
        if (host, image_id) in self._allowed:
            return

        def closure() -> bool:
            here = InstanceRow.select().where(InstanceRow.host == host, InstanceRow.deleted_at.is_null())
            if here.where(InstanceRow.image_id == image_id).exists():
                return True
            if any(VolumeRow.known("id", volume_id).host == host for volume_id in work.using_image(image_id)):
                return True
            if CacheImages.allows(host, image_id):
                return True
            claimed = ClaimRow.select(ClaimRow.instance_uuid).where(ClaimRow.host == host)
            coming = OperationRow.select().where(OperationRow.state == "running", OperationRow.subject.in_(claimed))
            if any(image_id in row.data.get("images", ()) for row in coming):
                return True
            if any(row.shown_spec.medium and row.shown_spec.medium.id == image_id for row in here):
                return True
            # A property may name any id: only what became a part of the server's image counts.
            named = here.where((InstanceRow.kernel_id == image_id) | (InstanceRow.ramdisk_id == image_id))
            made_of = (row.shown_spec.origin for row in named)
            return any(part and part.id == image_id for one in made_of for part in (one.kernel, one.ramdisk))

        if not self.store.read(closure):
            raise NotAllowed(f"{host} has no server or volume made from image {image_id}")
        self._allowed.add((host, image_id))  # pieces come by the thousand; a host keeps what it may have
