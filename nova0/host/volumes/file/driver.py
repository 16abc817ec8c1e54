"""Volumes as qcow2 files. `NAME:file:FOLDER` keeps them in FOLDER/nova0-volumes, `NAME:file` below state_path.

    <volume>/disk.qcow2                    the volume; its snapshots are qcow2's own, inside it
    <volume>/<snapshot>.<bytes>.snapshot   another name of the file that holds this snapshot, which was that large

So a snapshot outlives a new disk (`reimage`), and an earlier disk goes with the last of its snapshots.
"""

from __future__ import annotations

import contextlib
import json
import os
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path

from nova0.drivers.findings import OK, WARNING, Finding, Look
from nova0.host.disk import copies, file_server, overlay
from nova0.host.disk.copies import QemuImg
from nova0.host.disk.file_server import slow_call
from nova0.host.volumes.driver import GIB, Check, Image, Machine
from nova0.host.volumes.file import capture
from nova0.host.volumes.file.disk import FileDisk, refuse_data_file
from nova0.host.volumes.file.pool_path import PoolPath, Probe
from nova0.host.volumes.served_driver import PROGRAMS, ServedDriver, require_programs
from nova0.host.volumes.storage_daemon import Refused
from nova0.objects.backup import Bitmaps
from nova0.objects.errors import CaptureInterrupted, VolumeError, VolumeNotFound
from nova0.objects.volume import CopyFormat, Pool, Source, Volume
from nova0.system import atomic_file, free_space

MOMENT = "copy"  # the snapshot that a copy is made of, for as long as that takes
BEGUN = f"{MOMENT}.begun"  # a file, from before that snapshot is made until after it is gone
CAPTURING = "capture.begun"  # This file exists while the storage daemon may have a backup job.
SNAPSHOT_S = 600.0


class FileVolumeDriver(ServedDriver):
    name = "file"

    def __init__(self, backend: str, argument: str, machine: Machine) -> None:
        super().__init__(backend, argument, machine)
        if argument and not os.path.isabs(argument):
            raise ValueError(f"{argument!r} is not an absolute path: use {backend}:file:/DIRECTORY")
        self.folder: Path = PoolPath(_folder(backend, argument, machine.state_dir))
        self._probe = Probe(self.folder)
        if argument:
            file_server.register(self.folder)

    @classmethod
    def findings(cls, argument: str, look: Look) -> list[Finding]:
        found = [one for one in look.programs(PROGRAMS, "volumes", WARNING) if one.level != OK]
        if argument and not os.path.isdir(argument):
            found.append(Finding("volumes", WARNING, f"{argument} is not a directory", "create or mount it"))
        return found

    @classmethod
    def remove(cls, backend: str, argument: str, state_dir: Path, volume_ids: list[str]) -> None:
        folder = _folder(backend, argument, state_dir)
        if argument and volume_ids and not folder.is_dir():
            raise VolumeError(f"{folder} does not exist: mount it, or recreate it empty if it is permanently lost")
        for volume_id in volume_ids:
            with contextlib.suppress(FileNotFoundError):
                shutil.rmtree(folder / volume_id)
        with contextlib.suppress(OSError):  # it has another host's, too
            folder.rmdir()

    def open(self, volume_ids: list[str]) -> None:
        require_programs()
        if self.argument and self._probe.usage() is None and not file_server.offload(os.path.isdir, self.argument):
            raise VolumeError(f"{self.argument} is not a directory: create or mount it")
        if not volume_ids:
            self.folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        self._refuse_missing()
        super().open(volume_ids)

    def pool(self) -> Pool:
        total, free = self._usage()
        return Pool(
            backend=self.backend, driver=self.name, total_gb=total // GIB, free_gb=free // GIB, extends_online=True
        )

    def create(self, volume: Volume, content: Source | Image | None, check: Check) -> None:
        if self._disk(volume.id).exists():
            return
        self._refuse_missing()
        (self.folder / volume.id).mkdir(mode=0o700, exist_ok=True)
        with self._new_disk(volume) as new:
            if isinstance(content, Image):
                self._from_image(content, volume, new, check)
            elif content is None:
                with self._qemu_img() as qemu_img:
                    qemu_img.run(["create", "-q", "-f", "qcow2", qemu_img.name(new), str(volume.size_bytes)])
            elif content.snapshot_id is None:
                self.copy_out(content.volume_id, "qcow2", new, check)
            else:
                holder = self._holder(content.volume_id, content.snapshot_id)
                if int(holder.suffixes[0][1:]) > volume.size_bytes:
                    raise VolumeError("the volume must be at least as large as its source snapshot")
                self._convert(holder, content.snapshot_id, "qcow2", new, check)
        slow_call(atomic_file.sync_folder, self.folder)

    def delete(self, volume_id: str) -> None:
        self._refuse_missing()
        self._stop_serving(volume_id)
        with contextlib.suppress(FileNotFoundError):
            slow_call(shutil.rmtree, self.folder / volume_id)
        slow_call(atomic_file.sync_folder, self.folder)

    def extend(self, volume: Volume) -> None:
        with self._offline(volume.id) as disk:
            if copies.header_size(disk) < volume.size_bytes:
                self._resize(disk, volume)

    def snapshot(self, volume_id: str, snapshot_id: str) -> None:
        if self._holders(volume_id, snapshot_id):
            return
        disk = self._disk(volume_id)
        if snapshot_id != MOMENT:  # a copy is how one gets out of a full pool
            self._refuse_full(disk)
        self._drop(volume_id, disk, snapshot_id)  # one that was cut short before it got its name
        self._internal(volume_id, disk, snapshot_id, make=True)
        file_server.call(os.link, disk, disk.with_name(f"{snapshot_id}.{copies.header_size(disk)}.snapshot"))
        slow_call(atomic_file.sync_folder, disk.parent)

    def snapshots(self, volume_id: str) -> set[str]:
        names = slow_call(os.listdir, self.folder / volume_id)  # Unlike a glob, this fails if the pool is not mounted.
        return {name.partition(".")[0] for name in names if name.endswith(".snapshot")} - {MOMENT}

    def delete_snapshot(self, volume_id: str, snapshot_id: str) -> None:
        holders = self._holders(volume_id, snapshot_id)
        for holder in holders or [self._disk(volume_id)]:
            self._drop(volume_id, holder, snapshot_id)
        for holder in holders:
            slow_call(Path.unlink, holder)
        slow_call(atomic_file.sync_folder, self.folder / volume_id)

    def revert(self, volume: Volume, snapshot_id: str, check: Check) -> None:
        holder = self._holder(volume.id, snapshot_id)
        with self._offline(volume.id) as disk:
            if holder.samefile(disk):
                with self._qemu_img() as qemu_img:
                    qemu_img.run(["snapshot", "-a", snapshot_id, _named(qemu_img, disk)], check)
                self._resize(disk, volume)
            else:
                with self._new_disk(volume) as new:
                    self._convert(holder, snapshot_id, "qcow2", new, check)

    def directory(self) -> Path:
        return self.folder

    def revert_needs(self, volume_id: str, snapshot_id: str) -> list[free_space.Need]:
        if self._holder(volume_id, snapshot_id).samefile(self._disk(volume_id)):
            return []
        return [(self.folder, self.copy_bytes(volume_id, snapshot_id))]

    def copy_bytes(self, volume_id: str, snapshot_id: str | None) -> int:
        file = self._holder(volume_id, snapshot_id) if snapshot_id else self._disk(volume_id)
        with self._qemu_img() as qemu_img:
            snapshot = ["-l", f"snapshot.name={snapshot_id}"] if snapshot_id else []
            return qemu_img.measure(["-U", *snapshot, _named(qemu_img, file)])

    def stored_bytes(self, volume_id: str) -> int:
        files = [self._disk(volume_id), *(self.folder / volume_id).glob("*.snapshot")]
        return sum({one.st_ino: one.st_blocks * 512 for one in (file.stat() for file in files)}.values())

    def reimage(self, volume: Volume, image: Image, check: Check) -> None:
        with self._offline(volume.id), self._new_disk(volume) as new:
            self._from_image(image, volume, new, check)

    def update(self, volume: Volume, image: Image, check: Check) -> None:
        """An empty overlay on the image, given the disk for a base instead, has what differs."""
        differences = self._disk(volume.id).with_name("new.qcow2")

        def check_with_space() -> None:
            check()
            file_server.require_space("the volume's changed data", differences)

        with self._offline(volume.id) as disk, self._qemu_img() as qemu_img:
            overlay.stands_alone(image.fetch(), "qcow2")
            differences.unlink(missing_ok=True)
            self.machine.owner.file(differences)
            try:
                top, wanted = qemu_img.name(differences), _named(qemu_img, image.fetch())
                base = {**qemu_img.node(disk, "qcow2"), "backing": None, "discard": "unmap", "detect-zeroes": "unmap"}
                qemu_img.run(["create", "-q", "-f", "qcow2", "-F", "qcow2", "-b", wanted, top, str(volume.size_bytes)])
                qemu_img.run(
                    ["rebase", "-f", "qcow2", "-F", "qcow2", "-b", _named(qemu_img, disk), top], check_with_space
                )
                # The commit must not stop halfway.
                file_server.require_space("the volume's changed data", disk, free_space.allocated(differences))
                both = "json:" + json.dumps({**qemu_img.node(differences, "qcow2"), "backing": base})
                qemu_img.run(["commit", "-q", "-d", "-t", "writeback", both], check)
                qemu_img.run(["compare", "-q", wanted, _named(qemu_img, disk)], check)
            finally:
                slow_call(Path.unlink, differences, missing_ok=True)

    def copy_out(
        self, volume_id: str, disk_format: CopyFormat, target: Path, check: Check, snapshot_id: str | None = None
    ) -> None:
        if snapshot_id:
            holder = self._holder(volume_id, snapshot_id)
            self._convert(holder, snapshot_id, disk_format, target, check)
            with self._qemu_img() as qemu_img:  # it is as large as its volume has become since
                qemu_img.run(
                    ["resize", "-q", "--shrink", _named(qemu_img, target, disk_format), holder.suffixes[0][1:]]
                )
            return
        self._tidy(volume_id)
        try:
            (self.folder / volume_id / BEGUN).touch(0o600)
            slow_call(atomic_file.sync_folder, self.folder / volume_id)
            self.snapshot(volume_id, MOMENT)
            self._convert(self._disk(volume_id), MOMENT, disk_format, target, check)
        finally:
            self._forget_moment(volume_id)

    def capture(
        self, volume_id: str, target: Path, bitmaps: Bitmaps, started: Callable[[], None], check: Check
    ) -> bool:
        disk = self._disk(volume_id)
        copies.make_empty(target, copies.header_size(disk), self.machine.owner)
        disk.with_name(CAPTURING).touch(0o600)
        incremental = capture.copy(self._serving(volume_id), target, self.machine.owner, bitmaps, started, check)
        disk.with_name(CAPTURING).unlink()
        return incremental

    def tidy(self, volume_id: str) -> None:
        if self.argument:
            self._usage()  # The host's periodic work must not wait for a hung pool.
        self._tidy(volume_id)

    def _tidy(self, volume_id: str) -> None:
        if (marker := self.folder / volume_id / CAPTURING).exists():
            capture.cancel(self._serving(volume_id))
            marker.unlink()
        if (self.folder / volume_id / BEGUN).exists() or self._holders(volume_id, MOMENT):
            self._forget_moment(volume_id)
        if (new := self._disk(volume_id).with_name("new.qcow2")).exists():
            slow_call(Path.unlink, new)

    def _forget_moment(self, volume_id: str) -> None:
        self.delete_snapshot(volume_id, MOMENT)
        (self.folder / volume_id / BEGUN).unlink(missing_ok=True)

    def _served_disk(self, volume_id: str) -> FileDisk:
        return FileDisk(self._disk(volume_id), self.machine.owner)

    def _disk(self, volume_id: str) -> Path:
        return self.folder / volume_id / "disk.qcow2"

    def _holders(self, volume_id: str, snapshot_id: str) -> list[Path]:
        return list((self.folder / volume_id).glob(f"{snapshot_id}.*.snapshot"))

    def _holder(self, volume_id: str, snapshot_id: str) -> Path:
        for holder in self._holders(volume_id, snapshot_id):
            return holder
        raise VolumeNotFound(f"volume {volume_id} has no snapshot {snapshot_id}")

    def _refuse_full(self, disk: Path) -> None:
        """After a snapshot a write takes new room also where it took none before, and a guest is paused without."""
        file_server.require_space("the writes after a snapshot", self.folder, min(free_space.allocated(disk), GIB))

    def _usage(self) -> tuple[int, int]:
        """Return the pool's total and free bytes. Raises VolumeError if it is missing or does not respond."""
        if (usage := self._probe.usage()) is None:
            raise VolumeError(f"{self.folder} does not exist: mount it")
        return usage

    def _refuse_missing(self) -> None:
        if not self.folder.is_dir():
            raise VolumeError(f"{self.folder} does not exist: mount it")

    @contextlib.contextmanager
    def _offline(self, volume_id: str) -> Iterator[Path]:
        """Yield the volume's file while no daemon has it open. QEMU cannot resize an image that it exports."""
        with self._serving(volume_id).stopped():
            with contextlib.suppress(FileNotFoundError), self._qemu_img() as qemu_img:
                refuse_data_file(self._disk(volume_id))
                # QEMU reverts no image that has a bitmap, and resizes none whose bitmap is inconsistent.
                copies.remove_bitmaps(qemu_img, self._disk(volume_id))
            yield self._disk(volume_id)

    @contextlib.contextmanager
    def _new_disk(self, volume: Volume) -> Iterator[Path]:
        """An empty file, which is the volume, at its size, when the body ends well."""
        new = self._disk(volume.id).with_name("new.qcow2")
        new.unlink(missing_ok=True)
        self.machine.owner.file(new)
        try:
            yield new
            self._resize(new, volume)
            slow_call(atomic_file.move, new, self._disk(volume.id))
        finally:
            slow_call(Path.unlink, new, missing_ok=True)

    def _from_image(self, image: Image, volume: Volume, new: Path, check: Check) -> None:
        with self._qemu_img() as qemu_img:
            source, _ = image.open(qemu_img, volume.size_bytes)
            qemu_img.copy_to_file([source], "qcow2", new, check, bypasses_cache=image.is_restored)

    def _convert(self, holder: Path, snapshot_id: str, disk_format: str, target: Path, check: Check) -> None:
        """Beside a daemon that writes to the file: nothing of a snapshot moves while no other is made or removed."""
        with self._qemu_img() as qemu_img:
            source = ["-U", "-l", f"snapshot.name={snapshot_id}", _named(qemu_img, holder)]
            qemu_img.copy_to_file(source, disk_format, target, check)

    def _resize(self, disk: Path, volume: Volume) -> None:
        """Also down: the copy of a snapshot is as large as its volume has become since."""
        if copies.header_size(disk) != volume.size_bytes:
            with self._qemu_img() as qemu_img:
                qemu_img.run(["resize", "-q", "--shrink", _named(qemu_img, disk), str(volume.size_bytes)])

    def _drop(self, volume_id: str, holder: Path, snapshot_id: str) -> None:
        try:
            self._internal(volume_id, holder, snapshot_id, make=False)
        except VolumeError as error:
            if not any(words in error.message for words in ("does not exist on device", "snapshot not found")):
                raise

    def _internal(self, volume_id: str, holder: Path, snapshot_id: str, *, make: bool) -> None:
        """Make or remove a snapshot in that file: through the QEMU process that has it open, if any."""
        serving = self._serving(volume_id)
        with serving.lock:
            if (volume := serving.open_volume(SNAPSHOT_S)) and holder.samefile(self._disk(volume_id)):
                command = "blockdev-snapshot-internal-sync" if make else "blockdev-snapshot-delete-internal-sync"
                try:
                    volume.execute(command, {"device": volume.node, "name": snapshot_id})
                except (Refused, CaptureInterrupted) as error:
                    raise VolumeError(f"snapshot {snapshot_id}: {error.message}") from None
            else:
                with self._qemu_img() as qemu_img:
                    qemu_img.run(["snapshot", "-c" if make else "-d", snapshot_id, _named(qemu_img, holder)])


def _folder(backend: str, argument: str, state_dir: Path) -> Path:
    return Path(argument) / "nova0-volumes" if argument else state_dir / "volumes" / backend


def _named(qemu_img: QemuImg, path: Path, disk_format: str = "qcow2") -> str:
    """Its format is given, and no backing file that its header names is opened."""
    if disk_format == "qcow2":
        refuse_data_file(path)
    node = qemu_img.node(path, disk_format)
    return "json:" + json.dumps({**node, "backing": None} if disk_format == "qcow2" else node)
