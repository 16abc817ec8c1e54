"""What a host can be asked to do with the volumes that it keeps."""

from __future__ import annotations

from nova0.mesh.streams.files import FileOffer
from nova0.mesh.surface import CONTROLLER, HOST, LONG, NORMAL, SHORT, Surface, call
from nova0.objects.backup import Bitmaps
from nova0.objects.fields import Name, Size, Uuid
from nova0.objects.image import ImageRef
from nova0.objects.recovery import VolumeCopies
from nova0.objects.volume import CopyFormat, Export, PublicKey, Source, Targets, Volume, VolumeKey


class VolumeAPI(Surface):
    """The volume agent of a host. Every call may be repeated, and comes to the same end. All raise Stale for an older
    generation, NoSpace, and VolumeError; all but `create` and `delete` raise VolumeNotFound."""

    topic = "volume"
    served_by = HOST

    @call(timeout=LONG, allow=CONTROLLER, repeatable=True)
    def create(
        self, volume: Volume, source: Source | None = None, image: ImageRef | None = None, key: VolumeKey | None = None
    ) -> None:
        """Empty, or with the bytes of one of the two. It is there whole or not at all. `key`: of an encrypted one
        that is no copy; the host does not keep it. Raises ImageUnusable."""

    @call(timeout=LONG, allow=CONTROLLER, repeatable=True, destructive=True)
    def delete(self, volume: Volume) -> None:
        """With its exports and snapshots; its space is free afterwards. A `create` that is under way is ended."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def extend(self, volume: Volume) -> None:
        """To its `size_gb`. Raises VolumeError where it has exports and its pool does not extend online."""

    @call(timeout=LONG, allow=CONTROLLER, repeatable=True)
    def snapshot(self, volume: Volume, snapshot_id: Uuid) -> None:
        """Of this moment, also while it is written."""

    @call(timeout=LONG, allow=CONTROLLER, repeatable=True, destructive=True)
    def delete_snapshot(self, volume: Volume, snapshot_id: Uuid) -> None:
        """One that is not there is no error."""

    @call(timeout=LONG, allow=CONTROLLER, repeatable=True, destructive=True)
    def revert(self, volume: Volume, snapshot_id: Uuid) -> None:
        """It has that snapshot's bytes again, and keeps its size. Raises VolumeError where it has exports."""

    @call(timeout=LONG, allow=CONTROLLER, repeatable=True, destructive=True)
    def reimage(self, volume: Volume, image: ImageRef, key: VolumeKey | None = None) -> None:
        """It has that image's bytes, or still its own. Raises VolumeError where it has exports; ImageUnusable."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def set_exports(self, volume: Volume, exports: tuple[Export, ...]) -> Targets | None:
        """It has these and no others. Those that go are closed hard first, and seen to be closed: once this has
        returned no write of theirs reaches the volume. None where there are none."""

    @call(timeout=LONG, allow=CONTROLLER, repeatable=True)
    def make_copy(
        self,
        volume: Volume,
        copy_id: Uuid,
        disk_format: CopyFormat,
        snapshot_id: Uuid | None = None,
        most_bytes: Size | None = None,
    ) -> None:
        """A file with its bytes of this moment, also while it is written, or with those of that snapshot. Raises
        NoSpace with `over` as soon as that has more than `most_bytes`."""

    @call(timeout=LONG, allow=CONTROLLER, repeatable=True)
    def offer_copy(self, volume: Volume, copy_id: Uuid, peer: Name) -> FileOffer:  # type: ignore[empty-body]
        """Let that host fetch such a copy, once. Never Stale."""

    @call(timeout=LONG, allow=CONTROLLER, repeatable=True, destructive=True)
    def take_copy(self, volume: Volume, copy_id: Uuid, offer: FileOffer, in_place: bool = False) -> None:
        """It has the bytes of that qcow2 file, then zeroes up to its `size_gb`; or still its own. One that is not there
        is made. Its snapshots stay. `in_place`: it shares with them what is the same, but is of no use after a failure.

        Its progress is {"percent": ...}. Raises FileIncomplete (a new offer goes on from there; `drop_copy` removes
        what has come), ImageUnusable for a file that names another or is too large, VolumeError while it is in use."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def drop_copy(self, volume: Volume, copy_id: Uuid) -> None:
        """Remove it, or end its making. Never Stale; one that is not there is no error."""

    @call(timeout=SHORT, allow=HOST, repeatable=True)
    def public_key(self) -> PublicKey:  # type: ignore[empty-body]
        """That of this host's certificate for NBD: by it the other end knows which name to expect."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def exists(self, volume: Volume) -> bool:  # type: ignore[empty-body]
        """Return whether the pool has the volume, and record one that another host has created in a shared pool."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def volume_copies(self, after: Uuid | None) -> VolumeCopies:  # type: ignore[empty-body]
        """Return the next page of this host's volumes. An empty page ends the list."""

    @call(timeout=LONG, allow=CONTROLLER, repeatable=True)
    def begin_capture(self, volume: Volume, capture_id: Uuid, bitmaps: Bitmaps) -> None:
        """Start a point-in-time copy, which `ComputeAPI.read_capture` reads. An encrypted volume stays encrypted."""
