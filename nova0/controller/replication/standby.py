"""Runs on an SQLite controller, and sends its database, keys and data files to the warm standby."""

from __future__ import annotations

import hashlib
import logging
import sqlite3
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import gevent
import msgspec
from gevent.pool import Group

from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import Store, StoreUnavailable
from nova0.controller.db.witness import store_of
from nova0.controller.replication.data_files import Synchronization
from nova0.mesh.errors import BadArguments, MeshError, NotAllowed
from nova0.mesh.node import Node
from nova0.objects.redundancy import Inheritance, StandbyStatus, StoreCopy
from nova0.replica import keys
from nova0.replica.directory import Directory
from nova0.replica.store_copy import HASH_BYTES, block_hashes
from nova0.rpcapi.replication import BLOCK_BYTES, ReplicaAPI
from nova0.system import atomic_file
from nova0.system.clock import ticks
from nova0.system.threads import offload

LOG = logging.getLogger(__name__)
FILE = "standby.json"
INTERVAL_S = 2.0
BLOCKS_PER_CALL = 128


class Target(msgspec.Struct, frozen=True):
    """The standby. Its node ID keeps the keys from a machine that later joins under the same name."""

    host: str
    node_id: bytes


def target_of(state_dir: Path) -> Target | None:
    try:
        return msgspec.json.decode((state_dir / FILE).read_bytes(), type=Target)
    except FileNotFoundError:
        return None
    except msgspec.DecodeError as error:
        raise RuntimeError(f"{state_dir / FILE} is damaged ({error}): remove it, and add the standby again") from None


def status_of(node: Node, target: Target, timeout_s: float | None = None) -> StoreCopy:
    """Ask the standby about its copy. Raises MeshError."""
    status = node.stub(ReplicaAPI, target.host, timeout_s=timeout_s).status()
    if (node.roster.key_of(target.host) or (b"", b""))[1] != target.node_id:
        raise NotAllowed(f"{target.host} is a different machine now: run `nova0 standby add` again to trust it")
    return status


class Sender:
    """`inheritance` returns the current keys and settings."""

    def __init__(self, store: Store, node: Node, state_dir: Path, inheritance: Callable[[], Inheritance]) -> None:
        self._store, self._node, self._state_dir, self._inheritance = store, node, state_dir, inheritance
        self._target, self._greenlets = target_of(state_dir), Group()
        self._current_at: float | None = None
        self._files: Synchronization | None = None
        self._errors: dict[str, str] = {}

    def start(self) -> None:
        if self._target:
            self._current_at, self._files, self._errors, self._compared_mark = None, None, {}, -1
            self._greenlets.spawn(self._repeat, self._send_store, self._target)
            self._greenlets.spawn(self._repeat, self._send_files, self._target)

    def stop(self) -> None:
        self._greenlets.kill()

    def add(self, host: str) -> None:
        """Make a member the standby. Raises MeshError."""
        if host == self._node.host:
            raise BadArguments(f"{host} is the controller: choose another machine as the standby")
        if self._target and self._target.host != host:
            raise BadArguments(f"{self._target.host} is already the standby: run `nova0 standby rm` first")
        self._node.stub(ReplicaAPI, host).begin(self._node.settings.store_id)
        self.stop()
        self._target = Target(host, (self._node.roster.key_of(host) or (b"", b""))[1])
        atomic_file.write(self._state_dir / FILE, msgspec.json.encode(self._target))
        self.start()

    def remove(self) -> str:
        """Stop copying, and have the standby delete its copy. Return why it could not, or ""."""
        if self._target is None:
            raise BadArguments("this cloud has no standby")
        self.stop()
        target, self._target = self._target, None
        (self._state_dir / FILE).unlink(missing_ok=True)
        try:
            self._node.stub(ReplicaAPI, target.host).discard()
        except MeshError as error:
            return error.message
        return ""

    def status(self) -> StandbyStatus | None:
        if self._target is None:
            return None
        age_s = None if self._current_at is None or self._files is None else ticks() - self._current_at
        error = next(filter(None, self._errors.values()), "")
        return StandbyStatus(host=self._target.host, age_s=age_s, missing_files=self._missing(), error=error)

    def _missing(self) -> int:
        return self._files.missing if self._files else 0

    def _repeat(self, step: Callable[[Target], str], target: Target) -> None:
        while True:
            try:
                error = step(target)
            except (MeshError, StoreUnavailable, OSError, sqlite3.Error) as failure:
                error = str(failure)
            if error and not any(self._errors.values()):
                LOG.warning("cannot update the standby %s: %s; retrying", target.host, error)
            self._errors[step.__name__] = error
            gevent.sleep(INTERVAL_S)

    def _mark(self) -> int:
        """Read the commit mark from the database, which `nova0 manage` also writes."""
        return int(self._store.read(lambda: DATABASE.commit_mark()))

    def _send_files(self, target: Target) -> str:
        if (mark := self._mark()) == self._compared_mark:
            return ""
        status_of(self._node, target)
        remote = self._node.stub(ReplicaAPI, target.host)
        self._files = Synchronization(self._store, Directory(self._state_dir, self._node), target.host, remote)
        self._files.run()
        self._compared_mark = -1 if self._files.error else mark
        return self._files.error

    def _send_store(self, target: Target) -> str:
        remote, store_id = self._node.stub(ReplicaAPI, target.host), self._node.settings.store_id
        copy, began = status_of(self._node, target), ticks()
        mark, inheritance = self._mark(), self._inheritance()
        if (copy.store_id, copy.mark, copy.keys_digest) != (store_id, mark, keys.digest(inheritance)):
            snapshot = self._state_dir / "run/standby.snapshot"
            try:
                hashes = offload(_take_snapshot, store_of(self._state_dir), snapshot)
                _send_changed_blocks(remote, snapshot, hashes)
                size, digest = snapshot.stat().st_size, hashlib.sha256(hashes).digest()
                remote.commit(store_id, mark, size, digest, inheritance, ticks() - began)
            finally:
                snapshot.unlink(missing_ok=True)
        remote.confirm(mark, ticks() - began, self._missing())
        self._current_at = began
        return ""


def _take_snapshot(source: Path, target: Path) -> bytes:
    """Copy the database, and return the hashes of its blocks. The copy is removed before the kernel would flush it."""
    atomic_file.write(target, b"", sync=False)
    with (
        closing(sqlite3.connect(f"{source.as_uri()}?mode=ro", uri=True)) as store,
        closing(sqlite3.connect(target)) as copy,
    ):
        copy.executescript("PRAGMA journal_mode = off; PRAGMA synchronous = off")
        store.backup(copy)
    return block_hashes(target)


def _send_changed_blocks(remote: ReplicaAPI, snapshot: Path, hashes: bytes) -> None:
    theirs, starts = remote.block_hashes(), range(0, len(hashes), HASH_BYTES)
    changed = [at // HASH_BYTES for at in starts if hashes[at : at + HASH_BYTES] != theirs[at : at + HASH_BYTES]]
    for first in range(0, len(changed), BLOCKS_PER_CALL):
        remote.write_blocks(offload(_read_blocks, snapshot, changed[first : first + BLOCKS_PER_CALL]))


def _read_blocks(path: Path, numbers: list[int]) -> dict[int, bytes]:
    blocks = {}
    with path.open("rb") as file:
        for number in numbers:
            file.seek(number * BLOCK_BYTES)
            blocks[number] = file.read(BLOCK_BYTES)
    return blocks
