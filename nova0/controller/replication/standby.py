"""Runs on an SQLite controller, and sends its database, keys and data files to the warm standby.

A snapshot of the database becomes the standby's copy only after all files that it names have arrived, and the standby
keeps those files until the next snapshot has replaced it. The copy is therefore always the cloud at one instant.
"""

from __future__ import annotations

import hashlib
import logging
import math
import sqlite3
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path

import gevent
import msgspec
from gevent.pool import Group

from nova0.controller.data_files import pins, references
from nova0.controller.db.backends import factory
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import Store, StoreUnavailable
from nova0.controller.db.witness import store_of
from nova0.controller.replication.standby_files import StandbyFiles
from nova0.mesh.errors import BadArguments, MeshError, NotAllowed
from nova0.mesh.node import Node
from nova0.objects.redundancy import MISSED_ROTATION, Inheritance, StandbyStatus, StoreCopy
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
MIN_PAUSE_S = 0.5
VERIFY_INTERVAL_S = 300.0  # The standby's files are listed again after this time, and after every failure.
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
        raise NotAllowed(f"{target.host} is a different machine now: run `nova0 standby add HOST` again to trust it")
    return status


class Sender:
    """`inheritance` returns the current keys and settings."""

    def __init__(self, store: Store, node: Node, state_dir: Path, inheritance: Callable[[], Inheritance]) -> None:
        self._store, self._node, self._state_dir, self._inheritance = store, node, state_dir, inheritance
        self._target, self._greenlets = target_of(state_dir), Group()
        self._current_at: float | None = None
        self._files: StandbyFiles | None = None
        self._obstacle, self._copied_signer = "", b""
        self._error, self._missing, self._verified_at = "", 0, -math.inf

    def start(self) -> None:
        if self._target:
            host, self._current_at = self._target.host, None
            self._obstacle, self._copied_signer = "", b""
            self._error, self._missing, self._verified_at = "", 0, -math.inf
            self._files = StandbyFiles(Directory(self._state_dir, self._node), host, self._node.stub(ReplicaAPI, host))
            self._greenlets.spawn(self._repeat, self._target, self._files)

    def stop(self) -> None:
        self._greenlets.kill()

    def add(self, host: str) -> None:
        """Make a member the standby. Raises MeshError."""
        if host == self._node.host:
            raise BadArguments(f"{host} is the controller: choose another machine as the standby")
        if self._target and self._target.host != host:
            raise BadArguments(f"{self._target.host} is already the standby: run `nova0 standby rm` first")
        topics = [member.topics for member in self._node.members() if member.node == f"{host}/host"]
        if topics and topics[0] and ReplicaAPI.topic not in topics[0]:
            raise BadArguments(f"{host} runs a release that cannot be a standby: upgrade nova0 on {host} first")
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
        atomic_file.remove(self._state_dir / FILE)
        try:
            self._node.stub(ReplicaAPI, target.host).discard()
        except MeshError as error:
            return error.message
        return ""

    def status(self) -> StandbyStatus | None:
        if self._target is None:
            return None
        age_s = None if self._current_at is None else ticks() - self._current_at
        missing = self._files.missing if self._files and age_s is None else self._missing
        # An unreachable standby cannot report that it has missed a rotation.
        has_missed = self._error and self._copied_signer not in (b"", *self._node.identity.signers.signers)
        obstacle = MISSED_ROTATION if has_missed else self._obstacle
        return StandbyStatus(
            host=self._target.host, age_s=age_s, missing_files=missing, error=self._error, obstacle=obstacle
        )

    def _repeat(self, target: Target, files: StandbyFiles) -> None:
        while True:
            began, error = ticks(), ""
            try:
                self._update(target, files)
            except (MeshError, StoreUnavailable, OSError, sqlite3.Error) as failure:
                error, self._verified_at = str(failure), -math.inf
            if error and not self._error:
                LOG.warning("cannot update the standby %s: %s; retrying", target.host, error)
            self._error, self._missing = error, files.missing
            gevent.sleep(INTERVAL_S if error else max(MIN_PAUSE_S, began + INTERVAL_S - ticks()))

    def _update(self, target: Target, files: StandbyFiles) -> None:
        remote, asked_at = self._node.stub(ReplicaAPI, target.host), ticks()
        copy, began = status_of(self._node, target), ticks()
        self._obstacle, inheritance = copy.obstacle, self._inheritance()
        mark = int(self._store.read(lambda: DATABASE.commit_mark()))  # `nova0 manage` also writes to the database.
        must_verify = began - self._verified_at > VERIFY_INTERVAL_S
        if must_verify:
            files.refresh()
            self._verified_at = began
        if must_verify or not self._is_current(copy, mark, inheritance):
            try:
                began = ticks()
                mark = self._send_snapshot(remote, files, copy, began)
            except OSError:
                if copy.age_s is not None:  # The standby reports the shortfall too, but its copy is no younger.
                    with suppress(MeshError):
                        remote.confirm(copy.mark, copy.age_s + ticks() - asked_at, files.missing)
                raise
            files.remove_unused()
        remote.confirm(mark, ticks() - began, files.missing)
        self._current_at, self._copied_signer = began, keys.signer(inheritance)

    def _is_current(self, copy: StoreCopy, mark: int, inheritance: Inheritance) -> bool:
        wanted = self._node.settings.store_id, mark, keys.digest(inheritance)
        return (copy.store_id, copy.mark, copy.keys_digest) == wanted

    def _send_snapshot(self, remote: ReplicaAPI, files: StandbyFiles, copy: StoreCopy, began: float) -> int:
        """Make the present state the standby's copy, and return its commit mark."""
        snapshot = self._state_dir / "run/standby.snapshot"
        try:
            pins.begin(self._state_dir)
            mark, names = offload(_take_snapshot, store_of(self._state_dir), snapshot)
            files.pin(names)
            inheritance = self._inheritance()  # A key is created on first use, so the keys are read after the rows.
            files.send()
            if not self._is_current(copy, mark, inheritance):
                hashes = offload(block_hashes, snapshot)
                _send_changed_blocks(remote, snapshot, hashes)
                size, digest = snapshot.stat().st_size, hashlib.sha256(hashes).digest()
                remote.commit(self._node.settings.store_id, mark, size, digest, inheritance, ticks() - began)
        finally:
            snapshot.unlink(missing_ok=True)
            offload(pins.release, self._state_dir)
        return mark


def _take_snapshot(source: Path, target: Path) -> tuple[int, set[str]]:
    """Copy the database, and return the commit mark and the data files of the copy, which is not synced to disk."""
    atomic_file.write(target, b"", sync=False)
    with (
        closing(factory.connect(source)) as store,
        store.snapshot(),
        closing(sqlite3.connect(target)) as copy,
    ):
        mark, names = store.commit_mark(), references.files(store)
        copy.executescript("PRAGMA journal_mode = off; PRAGMA synchronous = off")
        store.connection().backup(copy)
    return mark, names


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
