"""Has a connector decrypt. It never parses the header in the pool, by which that pool's host would choose the cipher
and the work: it opens the one that follows from the key, in memory, and is then moved over to the volume."""

from __future__ import annotations

import contextlib
import os
import time
from collections.abc import Iterator
from dataclasses import dataclass

import gevent

from nova0.host.volumes.encryption import luks, luks2
from nova0.host.volumes.storage_daemon import ANSWER_S, StorageDaemon
from nova0.objects.errors import VolumeError
from nova0.objects.volume import LUKS_HEADER_BYTES, VolumeKey
from nova0.system import memfd

LOOK_S = 0.005


class NotItsHeader(VolumeError):
    """What the pool has was not written with this key."""


@dataclass(frozen=True)
class Unlocking:
    """`descriptors`: files in memory, which the daemon is to be started with."""

    key: VolumeKey | None
    descriptors: tuple[int, ...] = ()

    def node(self, daemon: StorageDaemon, volume: str, read_only: bool) -> str:
        """The node that has the bytes of the node `volume` in clear. Raises NotItsHeader, VolumeError, OSError."""
        if self.key is None:
            return volume
        header, found = self.descriptors
        size = _size(daemon, volume)
        expected = (luks.fields(self.key), luks2.fields(self.key))
        if size <= LUKS_HEADER_BYTES or _start_of(daemon, volume, found) not in expected:
            raise NotItsHeader(
                "the volume's LUKS header does not match its key, so the volume was not opened: revert it to a "
                "snapshot, or restore a backup"
            )
        os.ftruncate(header, size)
        clear = {"driver": "luks", "node-name": "clear", "key-secret": "key", "read-only": read_only}
        daemon.execute("blockdev-add", _file("header", header))
        daemon.execute("object-add", {"qom-type": "secret", "id": "key", "data": luks.passphrase(self.key)})
        daemon.execute("blockdev-add", clear | {"file": "header"})
        daemon.execute("blockdev-reopen", {"options": [clear | {"file": volume}]})
        daemon.execute("blockdev-del", {"node-name": "header"})
        daemon.execute("object-del", {"id": "key"})
        return "clear"


@contextlib.contextmanager
def by(key: VolumeKey | None) -> Iterator[Unlocking]:
    """None: the volume is not encrypted."""
    if key is None:
        yield Unlocking(None)
        return
    with memfd.holding(luks.header(key)) as header, memfd.holding(bytes(luks.FIELDS_BYTES)) as found:
        yield Unlocking(key, (header, found))


def _size(daemon: StorageDaemon, node: str) -> int:
    nodes = daemon.execute("query-named-block-nodes", {"flat": True})
    return next(int(one["image"]["virtual-size"]) for one in nodes if one["node-name"] == node)


def _start_of(daemon: StorageDaemon, node: str, found: int) -> bytes:
    """QMP reads no bytes: a job copies them into the file `found`."""
    start = {"driver": "raw", "node-name": "start", "file": node, "size": luks.FIELDS_BYTES, "read-only": True}
    daemon.execute("blockdev-add", start)
    daemon.execute("blockdev-add", _file("found", found))
    copy = {"job-id": "read", "device": "start", "target": "found", "sync": "full", "auto-dismiss": False}
    daemon.execute("blockdev-backup", copy)
    deadline = time.monotonic() + ANSWER_S
    while (job := daemon.execute("query-jobs")[0])["status"] != "concluded" and time.monotonic() < deadline:
        gevent.sleep(LOOK_S)
    if job["status"] != "concluded" or "error" in job:
        raise VolumeError(f"cannot read the volume's LUKS header: {job.get('error', 'no answer')}")
    daemon.execute("job-dismiss", {"id": "read"})
    for name in ("start", "found"):
        daemon.execute("blockdev-del", {"node-name": name})
    return os.pread(found, luks.FIELDS_BYTES, 0)


def _file(name: str, descriptor: int) -> dict[str, str]:
    return {"driver": "file", "node-name": name, "filename": f"/proc/self/fd/{descriptor}"}
