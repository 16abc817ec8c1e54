"""Presents a server, a volume or a share in a backup as one tree of files."""

from __future__ import annotations

import os
import shlex
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import cache, partial
from pathlib import Path

from nova0.disk_image.layout import ROOT_TAR
from nova0.objects.backup import ROOT_DEVICE
from nova0.objects.backup_files import TIMEOUT_S, Channel, FileAnswer, FileError, FileRequest, path_of, text_of
from nova0.objects.share_files import Entry
from nova0.processes.backups.disk_server import DiskServer
from nova0.processes.backups.files import reader
from nova0.processes.backups.files.tree import Contents, IndexedTree, Tree
from nova0.repository import share_index
from nova0.repository.blob_reader import BlobReader
from nova0.repository.manifest import Blob, Manifest
from nova0.repository.repository import Repository

_PASSED_VARIABLES = ("PATH", "PYTHONPATH", "SUPERMIN_", "LIBGUESTFS_")


class Browser(ExitStack):
    """Shows a container with its volumes and shares at their paths. With `device`, it shows only that disk.

    Each disk is opened when a path first leads to it, and stays open until the context ends.
    """

    def __init__(self, repository: Repository, manifest: Manifest, id: str, device: str = "") -> None:
        super().__init__()
        self._repository, self._manifest, self._id = repository, manifest, id
        self._pool = self.enter_context(repository.thread_pool())
        self.callback(repository.outages.cancelled.set)
        self._notes: list[str] = []
        self._mounts = {path: cache(open_tree) for path, open_tree in self._layout(device).items()}

    def ask(self, request: FileRequest) -> tuple[FileAnswer, Contents]:
        """Raise Failure or OSError, which the contents can also do."""
        path = path_of(request.path)
        mount = max((one for one in self._mounts if _is_below(path, one)), key=len)
        inside = path[len(mount) :].lstrip(b"/")
        try:
            tree = self._mounts[mount]()
            answer, contents = tree.fetch(inside) if request.action == "fetch" else (tree.list(inside), ())
        except FileError as error:
            message = error.message.replace("no file /", f"no file /{text_of(mount)}/", 1) if mount else error.message
            raise FileError(message + self._advice(message), error.cause) from None
        answer.notes = [note + self._advice(note) for note in answer.notes] + self._notes
        answer.notes += [
            f"/{text_of(one)} is a volume or a share, so fetching a directory above it leaves it out"
            for one in self._mounts
            if one != path and _is_below(one, path) and answer.kind == "directory"
        ]
        return answer, contents

    def _advice(self, message: str) -> str:
        if not any(words in message for words in ("cannot be read", "libguestfs", "no ext4")):
            return ""
        if server := self._manifest.servers.get(self._id):
            what = f"--server {shlex.quote(server.saved.instance.name)}"
        else:
            what = f"--volume {self._id}"
        return f". An administrator can restore a copy with `nova0 restore {what} --as NAME`, and read it in a server"

    def _layout(self, device: str) -> dict[bytes, Callable[[], Tree]]:
        """Return a function that opens the tree of each mount point."""
        manifest, id = self._manifest, self._id
        if id in manifest.shares:
            return {b"": partial(self._share, id)}
        if id in manifest.volumes:
            return {b"": partial(self._disks, {}, {ROOT_DEVICE: id})}
        server, volumes = manifest.servers[id], manifest.volumes_of(id)
        if device and device not in manifest.devices(id):
            raise FileError(f"the backup has no disk {device}: it has {', '.join(manifest.devices(id))}", "missing")
        if device in volumes:
            return {b"": partial(self._disks, {}, {device: volumes[device]})}
        if server.disk_format != ROOT_TAR:
            disks = {device: server.disks[device]} if device else server.disks
            return {b"": partial(self._disks, disks, {} if device else volumes)}
        mounts: dict[bytes, Callable[[], Tree]] = {b"": partial(self._archive, server.disks[ROOT_DEVICE])}
        for one in (one for one in server.saved.instance.volumes if one.device in volumes and not device):
            mounts[path_of(one.path or f"/mnt/{one.device}")] = partial(self._disks, {}, {one.device: one.volume_id})
        for share in (one for one in server.saved.instance.shares if one.kind == "directory" and not device):
            mounts[path_of(share.path)] = partial(self._share, share.id, share.name)
        return mounts

    def _share(self, id: str, name: str = "") -> Tree:
        if (saved := self._manifest.shares.get(id)) is None:
            raise FileError(f"this path is in share {name}, which the backup does not contain", "missing")
        entries = share_index.load(self._repository, saved).entries
        return _ShareTree(entries, BlobReader(self._repository, saved.data, self._pool))

    def _archive(self, blob: Blob) -> Tree:
        return self._start({ROOT_DEVICE: blob}, blob.size)

    def _disks(self, local: dict[str, Blob], volume_ids: dict[str, str]) -> Tree:
        volumes = {device: self._manifest.volumes[id] for device, id in volume_ids.items()}
        notes = [
            f"{name} is encrypted, so its files cannot be read"
            for name, one in volumes.items()
            if one.saved.volume.encrypted
        ]
        disks = local | {device: one.disk for device, one in volumes.items() if not one.saved.volume.encrypted}
        if not disks:
            raise FileError("; ".join(notes), "unsupported")
        self._notes += notes
        return self._start(dict(sorted(disks.items())), None)

    def _start(self, disks: dict[str, Blob], archive_bytes: int | None) -> Tree:
        scratch = self.enter_context(tempfile.TemporaryDirectory(prefix="nova0-files-", dir="/var/tmp"))
        sockets, servers = {device: f"{scratch}/{device}" for device in disks}, []
        for device, blob in disks.items():
            servers.append(DiskServer(BlobReader(self._repository, blob, self._pool), Path(sockets[device])))
            self.callback(servers[-1].close)
        if os.geteuid() == 0:
            os.chown(scratch, reader.USER_ID, reader.USER_ID)
        environment = {name: value for name, value in os.environ.items() if name.startswith(_PASSED_VARIABLES)}
        environment |= {"LIBGUESTFS_TMPDIR": scratch, "XDG_RUNTIME_DIR": scratch, "HOME": scratch, "LC_ALL": "C.UTF-8"}
        ours, theirs = socket.socketpair()
        with theirs:
            command = [sys.executable, "-P", "-m", reader.__name__]
            process = subprocess.Popen(
                command, stdin=theirs.fileno(), stdout=subprocess.DEVNULL, env=environment, cwd="/", process_group=0
            )
        self.callback(_kill, process)
        ours.settimeout(TIMEOUT_S)
        (channel := self.enter_context(closing(Channel(ours)))).send(reader.Disks(sockets, scratch, archive_bytes))
        return _ReaderTree(channel, servers)


class _ShareTree(IndexedTree):
    def __init__(self, entries: list[Entry], data: BlobReader) -> None:
        super().__init__(entries)
        self._reader = data

    def _data(self, entry: Entry) -> Contents:
        return self._reader.read(entry.offset, entry.size)


class _ReaderTree:
    """Implements Tree through the program in reader.py."""

    def __init__(self, channel: Channel, servers: list[DiskServer]) -> None:
        self._channel, self._servers = channel, servers

    def list(self, path: bytes) -> FileAnswer:
        with self._explained():
            return self._channel.ask(FileRequest(action="list", path=text_of(path)))[0]

    def fetch(self, path: bytes) -> tuple[FileAnswer, Contents]:
        def contents() -> Iterator[bytes]:
            with self._explained():
                yield from data

        with self._explained():
            answer, data = self._channel.ask(FileRequest(action="fetch", path=text_of(path)))
        return answer, contents()

    @contextmanager
    def _explained(self) -> Iterator[None]:
        """Raise the repository's own error if there is one, because the reader then sees only a failing disk."""
        try:
            yield
        except OSError as error:
            raise FileError(f"the program that reads the files has ended or hangs ({error})") from None
        finally:
            for cause in filter(None, (one.error for one in self._servers)):
                raise FileError(str(cause))


def _is_below(path: bytes, directory: bytes) -> bool:
    return not directory or (path + b"/").startswith(directory + b"/")


def _kill(process: subprocess.Popen[bytes]) -> None:
    with suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)
    process.wait()
