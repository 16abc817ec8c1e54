"""Starts a relay from the host agent, and manages the file of its journal."""

from __future__ import annotations

import contextlib
import hashlib
import logging
import os
import posix
import stat
import sys
from collections.abc import Iterator
from pathlib import Path

import nova0
from nova0.host.disk import ownership
from nova0.host.disk.ownership import Owner
from nova0.host.volumes import storage_daemon
from nova0.host.volumes.driver import Machine
from nova0.host.volumes.relay import nbd
from nova0.host.volumes.relay.journal import Journal
from nova0.host.volumes.storage_daemon import StorageDaemon
from nova0.objects.volume import Export, NbdTarget
from nova0.system import memfd

LOG = logging.getLogger(__name__)
SHARED_MEMORY = Path("/dev/shm")  # noqa: S108  `_opened` verifies the owner of each file.
_BOOTSTRAP = "import sys; sys.path.append(sys.argv.pop(1)); from nova0.host.volumes.relay.main import main; main()"
# Without these settings, glibc returns each large request's memory to the kernel, and page faults limit the throughput.
_MALLOC = ["MALLOC_MMAP_THRESHOLD_=8388608", "MALLOC_TRIM_THRESHOLD_=16777216", "MALLOC_ARENA_MAX=1"]


class RelayProcess(StorageDaemon):
    """A relay is found, checked and stopped like a QEMU connector, so only its start differs."""

    program = "the volume relay"

    def serve(
        self, machine: Machine, socket: Path, export: Export, target: NbdTarget, digest: str, reconnect_delay_s: int
    ) -> None:
        """Start the relay on `socket`, with the journal that an earlier relay of this export has left."""
        credentials = machine.credentials
        upstream = {
            "names": [export.name],
            "address": target.address,
            "port": target.port,
            "server_name": credentials.name_of(target.host),
            "local_socket": None,
        }
        with contextlib.ExitStack() as stack:
            descriptors = [tls := stack.enter_context(ownership.opened(credentials.folder, os.O_DIRECTORY))]
            if target.host == machine.host and (local := machine.local_socket(export)):
                descriptors.append(stack.enter_context(ownership.opened(local.parent, os.O_DIRECTORY)))
                upstream["local_socket"] = f"/proc/self/fd/{descriptors[-1]}/{local.name}"
            previous = _identity(socket, export)
            listener = stack.enter_context(storage_daemon.listen_at(socket, machine.owner))
            try:
                file = stack.enter_context(_opened(socket, os.O_CREAT))
                journal = Journal(file)
                journal.assign(_identity(socket, export), keep_entries=journal.identity == previous)
                upstream["names"] = [export.name + nbd.CACHED_SUFFIX, export.name]
            except OSError as error:
                LOG.warning("%s: attachment %s flushes every write: %s", machine.host, socket.name, error)
                file = stack.enter_context(memfd.holding(b""))
            settings = {"id": digest, "listener": listener.fileno(), "journal": file, "upstream": upstream}
            start = ("relay-start", settings | {"reconnect_delay_s": reconnect_delay_s})
            self.start(machine.owner, [f"/proc/self/fd/{tls}"], [*descriptors, listener.fileno(), file], [start])

    def _command(self, owner: Owner, chardev: str, arguments: list[str]) -> list[str]:
        """The relay changes its user after it has loaded its code, which the guests' user may be unable to read."""
        python = [sys.executable, "-I", "-S", "-c", _BOOTSTRAP, str(Path(nova0.__file__).parents[1])]
        as_root = storage_daemon.as_daemon_user(Owner(0, owner.gid))
        return [*as_root, "env", *_MALLOC, *python, chardev, str(owner.uid), *arguments]


def journal_path(socket: Path) -> Path:
    """Return the journal of the relay that listens on `socket`."""
    return SHARED_MEMORY / f"nova0-journal-{hashlib.sha256(os.fsencode(socket.resolve())).hexdigest()[:32]}"


def has_unflushed_writes(socket: Path) -> bool:
    """Return whether the journal of the relay on `socket` has entries."""
    try:
        with _opened(socket, 0) as file:
            return bool(Journal(file))
    except (FileNotFoundError, PermissionError):
        return False


def remove_files(socket: Path) -> None:
    """Remove a connector's socket and its journal, if they exist."""
    with contextlib.suppress(OSError):
        journal_path(socket).unlink()
    socket.unlink(missing_ok=True)


def _identity(socket: Path, export: Export) -> bytes:
    """Return the value that ties a journal to an export and to one socket file.

    Every connector replaces that file, so a journal is never replayed over the writes of another connector."""
    try:
        status = socket.stat()
    except FileNotFoundError:
        return b""
    return hashlib.sha256(f"{export.name} {status.st_ino} {status.st_mtime_ns}".encode()).digest()


@contextlib.contextmanager
def _opened(socket: Path, flags: int) -> Iterator[int]:
    """Open a journal. Raises PermissionError if another user has created a file with its name."""
    path = journal_path(socket)
    with contextlib.suppress(FileNotFoundError):
        if not stat.S_ISREG(path.lstat().st_mode):
            raise PermissionError(f"{path} is not a regular file: remove it")
    file = os.open(path, os.O_RDWR | os.O_NOFOLLOW | os.O_NONBLOCK | flags, ownership.FILE)
    try:
        status = os.fstat(file)
        if (status.st_uid, status.st_mode, status.st_nlink) != (os.geteuid(), stat.S_IFREG | ownership.FILE, 1):
            raise PermissionError(f"{path} is accessible to another user: remove it")
        yield file
    finally:
        posix.close(file)
