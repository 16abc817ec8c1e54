"""Reads a disk that a restore serves from a repository over NBD, so that the host can write it to its final place."""

from __future__ import annotations

import json
import os
import secrets
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, suppress
from pathlib import Path
from types import TracebackType
from typing import Any

import gevent
from gevent import socket
from gevent.pool import Group

from nova0 import relay
from nova0.host.disk import file_server
from nova0.host.disk.copies import QemuImg
from nova0.host.disk.ownership import Owner
from nova0.host.volumes.relay import nbd
from nova0.mesh.bus import Bus
from nova0.mesh.errors import FileIncomplete, MeshError
from nova0.objects.backup import BLOCK_BYTES, RESTORED_DISKS, DiskOffer
from nova0.objects.errors import DriverError
from nova0.system import atomic_file
from nova0.system.threads import offload

CHECK_INTERVAL_S, PIECE_BYTES = 1.0, 256 << 10


class IncomingDisk(ExitStack):
    """A context in which the disk can be read. It raises FileIncomplete if the connection to the controller breaks.

    `check` is called about once a second, and an error that it raises ends the work.
    """

    def __init__(self, bus: Bus, offer: DiskOffer, state_dir: Path, check: Callable[[], None]) -> None:
        super().__init__()
        self._bus, self._offer, self._state_dir, self._check = bus, offer, state_dir, check
        self._broken: MeshError | None = None
        self._handle = -1
        self.size = offer.size

    def __enter__(self) -> IncomingDisk:
        """Use the restore's own socket if it is on this machine, and otherwise one that leads to the controller."""
        try:
            self._handle = os.open(self._state_dir / RESTORED_DISKS / self._offer.name, os.O_PATH | os.O_NOFOLLOW)
        except (FileNotFoundError, PermissionError):
            self._handle = self._listen()
        self.callback(os.close, self._handle)
        return self

    def __exit__(self, kind: Any, error: BaseException | None, trace: TracebackType | None) -> None:
        super().__exit__(kind, error, trace)
        if isinstance(error, Exception) and self._broken:
            raise FileIncomplete(f"the transfer of the disk was interrupted: {self._broken.message}") from error

    def name(self, qemu_img: QemuImg) -> str:
        """Return the name by which qemu-img reads the disk."""
        server = {"type": "unix", "path": qemu_img.passed(self._handle)}
        return "json:" + json.dumps({"driver": "raw", "file": {"driver": "nbd", "server": server}})

    def save(self, target: Path, disk_format: str, owner: Owner) -> None:
        """Replace `target` with the disk as a qcow2 file, or with its bytes as a sparse file. It is not synced."""
        target.unlink(missing_ok=True)
        owner.file(target)
        if disk_format == "qcow2":
            with QemuImg(owner) as qemu_img:
                qemu_img.copy_to_file([self.name(qemu_img)], "qcow2", target, self._check, bypasses_cache=True)
            return
        file_server.require_space("the disk", target, self._offer.data_bytes)
        with open(target, "r+b") as file:
            for offset, data in self._pieces(skips_holes=True):
                file_server.require_space("the disk", target, len(data))
                file.seek(offset)
                offload(atomic_file.write_all, file.fileno(), data)
            file.truncate(self.size)

    def contents(self) -> Iterator[bytes]:
        """Yield all bytes in their order. Raise DriverError."""
        return (data for _, data in self._pieces(skips_holes=False))

    def _pieces(self, *, skips_holes: bool) -> Iterator[tuple[int, bytes]]:
        def patiently(size: int) -> bytes:
            while True:
                with suppress(TimeoutError):
                    return bytes(connection.recv(size))
                self._check()

        try:
            with closing(socket.socket(socket.AF_UNIX)) as connection:
                connection.settimeout(CHECK_INTERVAL_S)
                connection.connect(f"/proc/self/fd/{self._handle}")
                nbd.begin(peer := nbd.Peer(patiently, connection.sendall), tls=False)
                nbd.open_export(peer, [""])
                offset = 0
                while offset < self.size:
                    self._check()
                    is_start = skips_holes and not offset % BLOCK_BYTES
                    if is_start and (length := nbd.hole_at(peer, offset, min(self.size - offset, 1 << 31))):
                        offset += length
                        continue
                    yield offset, (data := nbd.read(peer, offset, min(self.size - offset, BLOCK_BYTES // 4)))
                    offset += len(data)
        except ConnectionError as error:
            raise DriverError(f"the restore has stopped sending the disk: {error}") from None

    def _listen(self) -> int:
        """Return a descriptor of a socket without a name, so that only a process that gets it can connect."""
        listener = self.enter_context(closing(socket.socket(socket.AF_UNIX)))
        (folder := self._state_dir / "run" / "incoming-disks").mkdir(mode=0o700, parents=True, exist_ok=True)
        parent = os.open(folder, os.O_PATH)
        self.callback(os.close, parent)
        listener.bind(path := f"/proc/self/fd/{parent}/{secrets.token_hex(8)}")
        os.chmod(path, 0o666)  # noqa: S103 - qemu-img runs as another user.
        handle = os.open(path, os.O_PATH)
        os.unlink(path)
        listener.listen()
        self.callback((greenlets := Group()).kill)

        def accept() -> None:
            while True:
                greenlets.spawn(self._forward, listener.accept()[0])

        greenlets.add(gevent.spawn(accept))
        return handle

    def _forward(self, connection: socket.socket) -> None:
        with closing(connection), suppress(OSError):  # The reader has ended, and reports its own errors.
            try:
                stream = self._bus.open_stream(self._offer.ticket)
                relay.relay(stream, relay.SocketEnd(connection, "the disk's reader", OSError, PIECE_BYTES))
            except MeshError as error:
                self._broken = error
