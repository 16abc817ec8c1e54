"""Hosts with pools on a mesh without sockets, a store that only counts generations, and qemu-io in place of guests."""

from __future__ import annotations

import contextlib
import json
import os
import secrets
import signal
import subprocess
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from msgspec.structs import replace

from nova0.host.volumes import removal
from nova0.objects.volume import Connection, Export, RbdTarget, Volume, target_of
from nova0.rpcapi.volume import VolumeAPI
from tests.descriptors import open_files
from tests.unit.host.lab import Lab
from tests.waiting import wait_until

GIB = 1024**3


def new_id() -> str:
    return str(uuid.uuid4())


def an_export(host: str, read_only: bool = False) -> Export:
    return Export(name=secrets.token_hex(16), host=host, read_only=read_only)


def qemu_words(target: RbdTarget) -> list[str]:
    """What names its image to qemu-io and qemu-img."""
    monitor = target.monitors[0]
    node = {"driver": "rbd", "pool": target.pool, "image": target.image, "user": target.user, "key-secret": "key"}
    node |= {"server": [{"host": monitor.address, "port": str(monitor.port)}], "conf": "/dev/null"}
    return [
        f"--object=secret,id=key,format=base64,data={target.key}",
        f"json:{json.dumps({'driver': 'raw', 'file': node})}",
    ]


def qemu_io(socket: Path | RbdTarget, *commands: str, read_only: bool = False) -> subprocess.CompletedProcess[str]:
    words = [word for command in commands for word in ("-c", command)]
    where = qemu_words(socket) if isinstance(socket, RbdTarget) else ["-f", "raw", f"nbd+unix://?socket={socket}"]
    command = ["qemu-io", *(["-r"] if read_only else []), *words, *where]
    return subprocess.run(command, capture_output=True, text=True, timeout=60)


def does(socket: Path | RbdTarget, *commands: str) -> None:
    done = qemu_io(socket, *commands)
    assert done.returncode == 0, done.stdout[-1000:] + done.stderr


class StorageLab(Lab):
    """`store` keeps the volumes, in the pool `pool`."""

    def __init__(self, directory: Path, entry: str) -> None:
        super().__init__(directory)
        self.entry, self._generations = entry, dict[str, int]()
        self.addresses: dict[str, str] = {}

    def host(self, name: str = "store", **settings: Any) -> Any:
        entries = (self.entry,) if name == "store" else ()
        return super().host(name, **{"volume_backends": entries, "address": self.addresses.get(name, ""), **settings})

    def restart(self, name: str = "store") -> None:
        self.kill(name)
        self.host(name)

    @property
    def api(self) -> VolumeAPI:
        return self.controller.stub(VolumeAPI, "store")

    def next(self, volume: Volume, **changes: Any) -> Volume:
        self._generations[volume.id] = self._generations.get(volume.id, volume.generation) + 1
        return replace(volume, generation=self._generations[volume.id], **changes)

    def create(self, size_gb: int = 1, **content: Any) -> Volume:
        volume = Volume(id=new_id(), generation=1, backend="pool", size_gb=size_gb)
        self.api.create(volume, **content)
        return volume

    def export(self, volume: Volume, *exports: Export) -> list[Connection]:
        target = self.api.set_exports(self.next(volume), exports)
        return [Connection(export=export, target=target_of(export, target)) for export in exports]

    def connect(self, connection: Connection, attachment_id: str = "", multiattach: bool = False) -> Path:
        host = connection.export.host
        machine = self.machines.get(host) or self.host(host)
        return machine.connectors.connect(attachment_id or new_id(), connection, multiattach)

    def attach(self, volume: Volume, host: str = "store") -> Path:
        if host not in self.machines:
            self.host(host)
        return self.connect(*self.export(volume, an_export(host)))

    @contextlib.contextmanager
    def attached(self, volume: Volume) -> Iterator[Path]:
        socket = self.attach(volume)
        yield socket
        if socket:
            self.machines["store"].connectors.disconnect(socket.name)
        self.export(volume)

    def daemons(self, kind: str = "--blockdev") -> list[int]:
        """Return this lab's storage daemons and connectors that have this word in their command line.

        A relay counts as having the word by which QEMU's connectors are found, "endpoint=client"."""
        found = []
        for process in Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                command = (process / "cmdline").read_text()
                if "from nova0.host.volumes.relay.main import main; main()\0" in command:
                    command = "qemu-storage-daemon endpoint=client"
                files = open_files(process.name) if command.startswith("qemu-storage") and kind in command else ()
                if any(one.startswith(f"{self.directory}/") for one in files):
                    found.append(int(process.name))
        return found

    def kill_daemons(self, kind: str = "--blockdev") -> None:
        killed = set(wait_until(lambda: self.daemons(kind)))
        for pid in killed:
            os.kill(pid, signal.SIGKILL)
        wait_until(lambda: killed.isdisjoint(self.daemons(kind)))

    def close(self) -> None:
        super().close()
        for state_dir in self.directory.iterdir():
            removal.stop_daemons(state_dir)
