"""What a host can be asked to do with the volumes that it keeps."""

from __future__ import annotations

from nova0.mesh.streams.files import FileOffer
from nova0.mesh.surface import CONTROLLER, HOST, LONG, NORMAL, SHORT, Surface, call
from nova0.objects.backup import Bitmaps, DiskOffer
from nova0.objects.fields import Name, Size, Uuid
from nova0.objects.image import ImageRef
from nova0.objects.recovery import SnapshotIds, VolumeCopies
from nova0.objects.volume import (
    CopyFormat,
    Export,
    ExportName,
    IscsiTarget,
    PublicKey,
    Source,
    Targets,
    Volume,
    VolumeKey,
)


class VolumeAPI(Surface):
    """The volume agent of a host. Every call may be repeated, and comes to the same end. All raise Stale for an older
    generation, NoSpace, and VolumeError; all but `create` and `delete` raise VolumeNotFound."""

    topic = "volume"
    served_by = HOST

    @call(timeout=LONG, allow=CONTROLLER, repeatable=True)
    def create(
        self, volume: Volume, source: Source | None = None, image: ImageRef | None = None, key: VolumeKey | None = None
    ) -> None:
        """Create a volume atomically: empty, from `source` or from `image`. `key` is for an encrypted volume that is
        not a clone, and the host does not store it. Raises ImageUnusable."""

    @call(timeout=LONG, allow=CONTROLLER, repeatable=True, destructive=True)
    def delete(self, volume: Volume) -> None:
        """Delete the volume with its exports and snapshots, and free its space. Cancel a `create` that is in
        progress."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def extend(self, volume: Volume) -> None:
        """Grow the volume to its `size_gb`. Raises VolumeError if it has exports and its pool does not support online
        extension."""

    @call(timeout=LONG, allow=CONTROLLER, repeatable=True)
    def snapshot(self, volume: Volume, snapshot_id: Uuid) -> None:
        """Take a point-in-time snapshot, even while the volume is being written."""

    @call(timeout=LONG, allow=CONTROLLER, repeatable=True, destructive=True)
    def delete_snapshot(self, volume: Volume, snapshot_id: Uuid) -> None:
        """Delete a snapshot. A missing snapshot is not an error."""

    @call(timeout=LONG, allow=CONTROLLER, repeatable=True, destructive=True)
    def revert(self, volume: Volume, snapshot_id: Uuid) -> None:
        """Restore the volume's data from a snapshot, keeping its size. Raises VolumeError if it has exports."""

    @call(timeout=LONG, allow=CONTROLLER, repeatable=True, destructive=True)
    def reimage(self, volume: Volume, image: ImageRef, key: VolumeKey | None = None) -> None:
        """Replace the volume's data with an image atomically. Raises VolumeError if it has exports, ImageUnusable."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def set_exports(self, volume: Volume, exports: tuple[Export, ...]) -> Targets | None:
        """Replace the volume's exports. Removed exports are forcibly closed and verified first, so none of their writes
        can reach the volume after this returns. Return None if there are no exports."""

    @call(timeout=LONG, allow=CONTROLLER, repeatable=True)
    def make_copy(
        self,
        volume: Volume,
        copy_id: Uuid,
        disk_format: CopyFormat,
        snapshot_id: Uuid | None = None,
        most_bytes: Size | None = None,
    ) -> None:
        """Write a point-in-time copy of the volume or a snapshot to a file, even while the volume is being written.
        Raises NoSpace with `over` as soon as the file exceeds `most_bytes`."""

    @call(timeout=LONG, allow=CONTROLLER, repeatable=True)
    def offer_copy(self, volume: Volume, copy_id: Uuid, peer: Name) -> FileOffer:  # type: ignore[empty-body]
        """Allow `peer` to fetch a copy from `make_copy` once. Never raises Stale."""

    @call(timeout=LONG, allow=CONTROLLER, repeatable=True, destructive=True)
    def take_copy(self, volume: Volume, copy_id: Uuid, offer: FileOffer, in_place: bool = False) -> None:
        """Replace the volume's data atomically with a qcow2 copy, padded with zeroes to `size_gb`. Create the volume if
        it is missing, and keep its snapshots. With `in_place`, unchanged data stays shared with the snapshots, but a
        failure leaves the volume unusable.

        Progress: {"percent": ...}. Raises FileIncomplete (a new offer resumes the transfer, and `drop_copy` removes the
        partial file), ImageUnusable if the file refers to another file or is too large, and VolumeError if the volume
        is in use."""

    @call(timeout=LONG, allow=CONTROLLER, repeatable=True, destructive=True)
    def restore(self, volume: Volume, copy_id: Uuid, offer: DiskOffer) -> None:
        """Do the same as `take_copy` with a disk of a backup, and write it only once. After FileIncomplete, a new offer
        starts again."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def drop_copy(self, volume: Volume, copy_id: Uuid) -> None:
        """Remove a copy, or cancel its creation. A missing copy is not an error. Never raises Stale."""

    @call(timeout=SHORT, allow=HOST, repeatable=True)
    def public_key(self) -> PublicKey:  # type: ignore[empty-body]
        """Return the public key of this host's NBD certificate, from which the peer derives the name to expect."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def exists(self, volume: Volume) -> bool:  # type: ignore[empty-body]
        """Return whether the pool has the volume, and record one that another host has created in a shared pool."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def volume_copies(self, after: Uuid | None) -> VolumeCopies:  # type: ignore[empty-body]
        """Return the next page of this host's volumes. An empty page ends the list."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def snapshots(self, volume: Volume) -> SnapshotIds:  # type: ignore[empty-body]
        """Return the IDs of the volume's snapshots. Raises NotSupported if the driver cannot list them.
        Never raises Stale."""

    @call(timeout=LONG, allow=CONTROLLER, repeatable=True)
    def begin_capture(self, volume: Volume, capture_id: Uuid, bitmaps: Bitmaps) -> None:
        """Start a point-in-time copy, which `ComputeAPI.read_capture` reads. An encrypted volume stays encrypted."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def lun_size(self, volume: Volume) -> Size:  # type: ignore[empty-body]
        """Log in to the volume's iSCSI LUN and return its size in bytes, without recording the volume."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True)
    def lun_target(self, volume: Volume) -> IscsiTarget:  # type: ignore[empty-body]
        """Return the portal and the login of an iSCSI volume, for which `set_exports` returns None."""

    @call(timeout=NORMAL, allow=CONTROLLER, repeatable=True, destructive=True)
    def disconnect(self, attachment_id: Uuid, export_name: ExportName) -> None:
        """End the connection of a guest on this host to an iSCSI LUN. A missing connection is not an error."""
