"""A file system that several hosts have mounted, for root disks that outlive their host. Decision 39.

Each host has a folder of its own there, and removes nothing elsewhere. A disk that comes from another host gets a name
in it by a hard link; so its data goes with its last name, and nobody has to know who else still needs it.
"""

from __future__ import annotations

import contextlib
import errno
import fnmatch
import os
import re
import secrets
import shutil
import stat
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import TypeVar

import gevent
from gevent.util import wrap_errors
from oslo_config import cfg

from nova0.config import declare
from nova0.host.disk import file_server, ownership
from nova0.host.disk.ownership import Owner
from nova0.objects.errors import DriverError
from nova0.objects.fields import one_line
from nova0.objects.host import Trouble
from nova0.objects.instance import storage_of
from nova0.system import atomic_file
from nova0.system.threads import Aside

T = TypeVar("T")
ID_FILE = "storage-id"  # at its top, and among this host's records
ANSWER_S = 5.0  # a file server that is away holds every call for as long
_ID = re.compile(r"[0-9a-f]{12}")
offload = Aside(4).offload  # threads that hang there are not those that write records

declare(
    [
        cfg.StrOpt(
            "shared_storage_path",
            help="Directory shared with other hosts (NFS, CephFS, GlusterFS) in which new root disks are created. Live "
            "migration does not need to copy these disks, and evacuation preserves them. See "
            "docs/how-to/migrate.md.",
        )
    ]
)


class SharedStorage:
    """`id`: that which this host found first at `path`, also while it is not mounted; "" where there is none. `records`
    is the folder in which that is remembered. Methods raise DriverError where it does not answer, or is another."""

    def __init__(self, host: str, path: str | None, records: Path) -> None:
        self._host, self._remembered = host, records / ID_FILE
        self._path = Path(path).absolute() if path else None
        self._look: gevent.Greenlet | None = None
        self._failure = ""
        self.id = ""

    def open(self) -> None:
        """One that was never seen must be there; later the host starts without it. Raises also OSError."""
        if self._path is None:
            return
        file_server.register(self._path)
        if self._remembered.exists():
            self.id = _id_in(self._remembered)
            return
        if not self._path.is_dir():
            raise DriverError(f"{self._host}: shared_storage_path: {self._path} is not a directory: mount it first")
        atomic_file.create(self._path / ID_FILE, secrets.token_hex(6), 0o644)
        self.id = _id_in(self._path / ID_FILE)
        atomic_file.write(self._remembered, self.id)

    def usage(self) -> tuple[int, int]:
        """Its bytes: all, and the free ones. One thread at most ever waits for it here."""
        if self._look is None or self._look.dead:
            self._look = gevent.spawn(wrap_errors((OSError, DriverError), offload), self._measure)
        look = self._look  # another caller may begin the next before this one wakes
        look.join(ANSWER_S)
        found = look.get() if look.dead else "the storage does not respond"
        if not isinstance(found, tuple):
            self._failure = f"shared storage {self._path}: {getattr(found, 'message', found)}"
            raise DriverError(f"{self._host}: {self._failure}: mount it, or check the file server")
        self._failure = ""
        return found

    def troubles(self) -> list[Trouble]:
        remedy = f"mount it; if you replaced the storage on purpose, remove {self._remembered} and restart nova0"
        return (
            [Trouble(what=one_line(self._failure), remedy=one_line(remedy), key="shared storage")]
            if self._failure
            else []
        )

    def has(self, disk: str) -> bool:
        """Whether that disk, by its id, is of this storage."""
        return storage_of(disk) == self.id != ""

    def folder(self, uuid: str, disk: str) -> Path:
        """Where this host has that disk of that server, or would have it."""
        if not self.has(disk):
            raise DriverError(
                f"{self._host}: the disk of {uuid} is on the shared storage {storage_of(disk)}, which this host does "
                "not have: restore the previous shared_storage_path"
            )
        return self._own() / uuid

    def link(self, host: str, name: str, own: Path, owner: Owner) -> None:
        """Give the file `name` that `host` has of the same server the name `own`, too. Raises also OSError."""

        def work(theirs: int) -> None:
            owner.folder(own.parent)
            with _opened(own.parent) as ours:
                with contextlib.suppress(FileExistsError):
                    os.link(name, own.name, src_dir_fd=theirs, dst_dir_fd=ours, follow_symlinks=False)
                status = os.stat(own.name, dir_fd=ours, follow_symlinks=False)
                if not stat.S_ISREG(status.st_mode) or status.st_uid != owner.uid:
                    os.unlink(own.name, dir_fd=ours)
                    raise PermissionError(
                        errno.EPERM,
                        f"the disk is not a file owned by the hypervisor's user, whose UID must be {owner.uid} on "
                        "all hosts",
                    )
                os.fsync(ours)

        offload(_within, own.parents[2] / host, own.parent.name, work)

    def names(self, host: str, directory: Path, pattern: str) -> list[str]:
        """Return the matching files that `host` has of the server whose directory this is. Raise OSError too."""
        found: list[str] = []
        with contextlib.suppress(FileNotFoundError):
            offload(
                _within, directory.parents[1] / host, directory.name, lambda theirs: found.extend(os.listdir(theirs))
            )
        return fnmatch.filter(found, pattern)

    def unlink(self, host: str, folder: Path, name: str) -> None:
        """Take that name from `host`; `folder` is this host's of the same server. Raises also OSError."""
        with contextlib.suppress(FileNotFoundError):
            offload(_within, folder.parents[1] / host, folder.name, lambda theirs: os.unlink(name, dir_fd=theirs))

    def remove(self, uuid: str) -> None:
        """All names that this host has for that server. Raises also OSError."""
        with contextlib.suppress(FileNotFoundError):
            offload(shutil.rmtree, self._own() / uuid)

    def servers(self) -> list[str]:
        """The uuids for which this host has a folder. Raises also OSError."""
        if self._path is None:
            return []
        return [name for name in offload(os.listdir, self._own()) if not name.startswith(".")]

    def _own(self) -> Path:
        """This host's folder, once the storage has answered."""
        assert self._path is not None
        self.usage()
        return self._path / self._host

    def _measure(self) -> tuple[int, int]:
        assert self._path is not None
        if (found := _id_in(self._path / ID_FILE)) != self.id:
            raise DriverError(f"the storage ID is {found}, but this host's disks are on {self.id}")
        with contextlib.suppress(FileExistsError):
            (self._path / self._host).mkdir()
        if (self._path / self._host).is_symlink():
            raise DriverError(f"the subdirectory {self._host} is a symbolic link")
        ownership.passage(self._path / self._host)
        usage = shutil.disk_usage(self._path)
        return usage.total, usage.free


def _id_in(path: Path) -> str:
    with open(path, errors="replace", opener=lambda name, flags: os.open(name, flags | os.O_NOFOLLOW)) as file:
        found = file.read(64).strip()
    if not _ID.fullmatch(found):
        raise DriverError(f"{path} does not contain a storage ID")
    return found


def _within(hosts: Path, uuid: str, work: Callable[[int], T]) -> T:
    """`work` in another host's folder of a server, to which no link leads."""
    with _opened(hosts) as outer, _opened(Path(uuid), at=outer) as inner:
        return work(inner)


_opened = partial(ownership.opened, flags=os.O_DIRECTORY)
