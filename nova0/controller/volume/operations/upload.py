"""Upload: the volume's bytes of one moment become an image. The volume stays as it is, whatever comes of it."""

from __future__ import annotations

from typing import ClassVar

from nova0.controller.conductor.base import Done, HostSilent, RetryAfter
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.image import catalogue, storage
from nova0.controller.image.operations.image_upload import ImageUpload
from nova0.controller.quota import images as image_quota
from nova0.controller.volume import attachments, work
from nova0.controller.volume.operations.copying import Copying, CopyState
from nova0.controller.volume.tables import VolumeRow
from nova0.mesh.errors import FileIncomplete
from nova0.mesh.streams.files import FileOffer
from nova0.objects.volume import CopyFormat
from nova0.rpcapi.volume import VolumeAPI
from nova0.system.threads import offload


class UploadState(CopyState, kw_only=True):
    image_id: str
    format: CopyFormat


class Upload(Copying[UploadState], ImageUpload[UploadState]):
    kind = "volume.upload"
    action = "copy volume to image"
    steps = ("order", "act", "upload", "clean")
    undo: ClassVar[dict[str, str]] = {"act": "drop"}
    during = ("uploading",)

    def act(self) -> Done | RetryAfter:
        def read_quota() -> tuple[int | None, str]:
            owner = ImageRow.known("id", self.state.image_id).owner or ""
            return image_quota.room(owner), image_quota.size_remedy(owner, self.stored().size_gb << 30)

        allowed, remedy = self.context.store.read(read_quota)
        free = storage.room(self.context.state_dir) // 2  # it lies there twice while it is taken in
        if allowed is None or allowed > free:
            return self.copy_step(self.state.format, free)
        return self.copy_step(self.state.format, max(0, allowed), remedy=remedy)

    def offered(self, peer: str) -> FileOffer:
        return self.tell(VolumeAPI.offer_copy, self.state.copy_id, peer)

    def upload(self) -> Done | RetryAfter:
        try:
            self.make_image()
        except (HostSilent, FileIncomplete) as error:
            self.next_round()
            return self.later(error)
        return Done(no_return=True)

    def clean(self) -> Done:
        self.drop()
        return Done(commit=lambda: self.finish(attachments.resting_status(self.uuid)))

    def drop(self) -> Done:
        offload(storage.remove_fetched, self.context.state_dir, self.state.image_id)
        self.drop_copy()
        return Done()

    @classmethod
    def abandoned(cls, row: OperationRow) -> None:
        """An image that is whole stays."""
        if not catalogue.ref(cls.state_of(row).image_id):
            catalogue.delete(cls.state_of(row).image_id)
        volume = VolumeRow.one("id", row.subject)
        if volume and volume.status in cls.during:
            work.change(volume, status=attachments.resting_status(volume.id))
        super().abandoned(row)
