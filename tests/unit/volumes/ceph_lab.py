"""Hosts whose pool is in a real Ceph, and qemu-io with an export's key in place of guests."""

from __future__ import annotations

import contextlib
import os
import signal
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from nova0.objects.backup import Bitmaps, Extent
from nova0.objects.volume import RbdTarget, Volume
from nova0.repository.manifest import Blob
from nova0.repository.repository import Repository
from nova0.rpcapi.volume import VolumeAPI
from tests.unit.volumes.storage_lab import StorageLab, an_export, new_id, qemu_words
from tests.waiting import wait_until


class Guest(contextlib.AbstractContextManager):
    """A qemu-io that has the image open."""

    def __init__(self, target: RbdTarget) -> None:
        pipe, command = subprocess.PIPE, ["qemu-io", "-t", "none", *qemu_words(target)]
        self.process = subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=subprocess.DEVNULL)
        self._output()

    def does(self, command: str) -> bool:
        self.process.stdin.write(f"{command}\n".encode())
        self.process.stdin.flush()
        return "failed" not in self._output()

    def freeze(self) -> None:
        os.kill(self.process.pid, signal.SIGSTOP)

    def thaw(self) -> None:
        os.kill(self.process.pid, signal.SIGCONT)

    def _output(self) -> str:
        output = b""
        while not output.endswith(b"qemu-io> "):
            more = self.process.stdout.read1(4096)
            assert more, f"qemu-io has ended: {output!r}"
            output += more
        return output.decode()

    def __exit__(self, *error: Any) -> None:
        with self.process:
            self.process.kill()


class CephLab(StorageLab):
    """`heir` names the pool too."""

    def host(self, name: str = "store", **settings: Any) -> Any:
        return super().host(name, **({"volume_backends": (self.entry,)} if name == "heir" else {}), **settings)

    def pool(self, host: str = "store") -> Any:
        return self.compute(host).host_state().pools[0]

    def ready(self, host: str = "store") -> VolumeAPI:
        wait_until(lambda: not self.pool(host).trouble, timeout_s=120)
        return self.controller.stub(VolumeAPI, host)

    def attach(self, volume: Volume, host: str = "store") -> RbdTarget:
        return self.export(volume, an_export(host))[0].target

    @contextlib.contextmanager
    def attached(self, volume: Volume) -> Iterator[RbdTarget]:
        yield self.attach(volume)
        self.export(volume)


def key_file(target: RbdTarget, folder: Path) -> list[str]:
    """The words by which Ceph's own programs are that export's user."""
    (folder / "key").write_text(target.key)
    monitor = target.monitors[0]
    return [
        "-c",
        "/dev/null",
        "-m",
        f"{monitor.address}:{monitor.port}",
        "--id",
        target.user,
        "--keyfile",
        str(folder / "key"),
    ]


class Backups:
    """Backs up one volume into a real repository, as `nova0 backup --all` does."""

    def __init__(self, lab: CephLab, volume: Volume, path: Path) -> None:
        self.lab, self.volume, self.repository = lab, volume, Repository.create(path, "c1")
        self.blob: Blob | None = None
        self.bitmap, self.read_bytes = "", 0

    def take(self, host: str = "store", is_saved: bool = True, meanwhile: Callable[[], object] = lambda: None) -> bool:
        """Take a backup, and return whether it was incremental. Unless it `is_saved`, the repository forgets it."""
        capture_id, compute = new_id(), self.lab.compute(host)
        bitmaps = Bitmaps(since=self.bitmap, new=self.repository.new_bitmap())
        self.lab.controller.stub(VolumeAPI, host).begin_capture(self.lab.next(self.volume), capture_id, bitmaps)
        meanwhile()
        disk = wait_until(lambda: compute.capture_status(capture_id).disks, timeout_s=300)["vda"]

        def extents() -> Iterator[Extent]:
            offset = self.read_bytes = 0
            while offset < disk.size:
                chunk = compute.read_capture(capture_id, "vda", offset)
                self.read_bytes += sum(len(one.data) for one in chunk.extents)
                yield from chunk.extents
                offset = chunk.end

        blob = self.repository.write(disk.size, extents(), self.blob if disk.incremental else None)
        compute.end_capture(capture_id)
        if is_saved:
            self.blob, self.bitmap = blob, bitmaps.new
        return disk.incremental
