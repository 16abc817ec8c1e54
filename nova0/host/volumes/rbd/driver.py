"""Volumes as raw images in a pool of Ceph: `NAME:rbd:POOL[:CONF[:USER[:KEY_TYPE]]]`. All that is known of them is in
Ceph (client.py), so any host that names the pool can go on with them.

New bytes go into a new image, which then becomes the volume. An earlier image goes with the last of its snapshots.
"""

from __future__ import annotations

import contextlib
import logging
import os
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import gevent
import msgspec

from nova0.drivers.findings import OK, WARNING, Finding, Look
from nova0.host.disk import copies
from nova0.host.guests.locks import Locks
from nova0.host.volumes import storage_daemon
from nova0.host.volumes.driver import GIB, Check, Image, Machine, VolumeDriver
from nova0.host.volumes.rbd import key_types
from nova0.host.volumes.rbd.access import PYTHON, CephPool, Converter, Poller
from nova0.objects.backup import BLOCK_BYTES, Bitmaps
from nova0.objects.errors import DriverError, NoSpace, Stale, VolumeError
from nova0.objects.fields import one_line
from nova0.objects.host import Trouble
from nova0.objects.volume import CopyFormat, Export, Pool, RbdTarget, RbdTargets, Source, Volume
from nova0.system.packages import qemu_protocol_hint

LOG = logging.getLogger(__name__)
PROGRAMS = {"rbd": "ceph-common", "qemu-img": "qemu-utils", "setpriv": "util-linux"}
LOOK_S = 10.0  # between two looks at the pool and its clients
OPENING_LOOK_S, OPENING_S = 2.0, 20.0  # and for how long after an export was handed out
FIRST_LOOK_S = 3.0  # for which the host's start waits
STATES_TIMEOUT_S = 15.0
REMOVE_S = 86400.0  # each request in it has its own time-out
DIFF_TIMEOUT_S = 86400.0  # Each of its requests has a timeout, too.
TIDY_INTERVAL_S = 86400.0  # The snapshots of backups expire even if nothing else happens to their volume.


class RbdVolumeDriver(VolumeDriver):
    name = "rbd"
    extends_online = True
    shared = True

    def __init__(self, backend: str, argument: str, machine: Machine) -> None:
        super().__init__(backend, argument, machine)
        self._ceph, self._locks = CephPool.of(argument), Locks()
        self._poller = Poller(self._ceph)
        self._generations: dict[str, int] = {}
        self._untidy: set[str] = set()
        self._tidied_at: dict[str, float] = {}
        self._facts: dict[str, Any] = {"total": 0, "free": 0, "shared": "", "seen": [], "states": []}
        self._trouble = "Ceph has not answered yet: see `ceph -s`"
        self._looked_at, self._opening_until = 0.0, 0.0
        self._looking: gevent.Greenlet | None = None

    @classmethod
    def findings(cls, argument: str, look: Look) -> list[Finding]:
        found = [one for one in look.programs(PROGRAMS, "volumes in Ceph", WARNING) if one.level != OK]
        if (qemu_img := look.program("qemu-img")) and not copies.supports(qemu_img, "rbd"):
            remedy = qemu_protocol_hint("rbd", look.root)
            found.append(Finding("volumes", WARNING, "QEMU can't reach Ceph", remedy))
        try:
            ceph = CephPool.of(argument)
            if not os.path.isfile(ceph.conf):
                raise ValueError(f"{ceph.conf} does not exist: copy it and the user's keyring from a Ceph node")
            if not found and os.path.exists(PYTHON):
                ceph.ask("look", seen=[], within_s=LOOK_S)
                found += key_types.findings(ceph.ask("new_key_type", within_s=LOOK_S), look)
        except (ValueError, VolumeError, NoSpace) as error:
            what, _, remedy = str(getattr(error, "message", error)).rpartition(": ")
            found.append(Finding("volumes", WARNING, what, remedy))
        return found

    @classmethod
    def remove(cls, backend: str, argument: str, state_dir: Path, volume_ids: list[str]) -> None:
        raise VolumeError(f"the volumes of the pool {backend} are in Ceph, and are not removed with a host")

    def open(self, volume_ids: list[str]) -> None:
        self._untidy = set(volume_ids)
        self._looking = gevent.spawn(self._look)
        self._looking.join(FIRST_LOOK_S)

    def upkeep(self) -> list[Trouble]:
        now = time.monotonic()
        if not self._looking and now - self._looked_at >= (OPENING_LOOK_S if now < self._opening_until else LOOK_S):
            self._looking = gevent.spawn(self._look)
        return []

    def tidy(self, volume_id: str) -> None:
        now = time.monotonic()
        is_due = volume_id in self._untidy or now - self._tidied_at.setdefault(volume_id, now) > TIDY_INTERVAL_S
        if is_due and not self._trouble:
            self._tidied_at[volume_id] = now
            with contextlib.suppress(Stale):  # another host has it now
                self._remove_unused(volume_id)
            self._untidy.discard(volume_id)

    def close(self) -> None:
        if self._looking:
            self._looking.kill()
        self._poller.close()

    def pool(self) -> Pool:
        if self._trouble and not (self._facts["shared"] or self._facts["states"]):
            raise VolumeError(self._trouble)
        return Pool(
            backend=self.backend,
            driver=self.name,
            total_gb=self._facts["total"] // GIB,
            free_gb=self._facts["free"] // GIB,
            extends_online=True,
            shared=self._facts["shared"],
            trouble=self._trouble and one_line(f"pool {self.backend}: {self._trouble}"),
            states=tuple(self._facts["states"]),
        )

    def admit(self, volume: Volume) -> None:
        self._generations[volume.id] = max(volume.generation, self._generations.get(volume.id, 0))

    def size_of(self, volume_id: str) -> int | None:
        return msgspec.convert(self._ceph.ask("size", volume_id), int | None)

    def create(self, volume: Volume, content: Source | Image | None, check: Check) -> None:
        self._new_image(volume, content, check, replaces=False)

    def delete(self, volume_id: str) -> None:
        self._tidied_at.pop(volume_id, None)
        try:
            self._change("delete", volume_id)
            self._remove_unused(volume_id)
        except Stale:
            if self.size_of(volume_id):  # else another host has done it
                raise

    def extend(self, volume: Volume) -> None:
        self._change("extend", volume.id, size=volume.size_bytes)

    def snapshot(self, volume_id: str, snapshot_id: str) -> None:
        self._change("snapshot", volume_id, name=snapshot_id)

    def snapshots(self, volume_id: str) -> set[str]:
        return msgspec.convert(self._ceph.ask("snapshots", volume_id), set[str])

    def delete_snapshot(self, volume_id: str, snapshot_id: str) -> None:
        self._change("delete_snapshot", volume_id, name=snapshot_id)
        self._remove_unused(volume_id)

    def revert(self, volume: Volume, snapshot_id: str, check: Check) -> None:
        self._new_image(volume, Source(volume_id=volume.id, snapshot_id=snapshot_id), check, replaces=True)

    def reimage(self, volume: Volume, image: Image, check: Check) -> None:
        self._new_image(volume, image, check, replaces=True)

    def copy_out(
        self, volume_id: str, disk_format: CopyFormat, target: Path, check: Check, snapshot_id: str | None = None
    ) -> None:
        wanted = Source(volume_id=volume_id, snapshot_id=snapshot_id)
        with self._converter() as converter, self._reading(wanted, converter) as (source, _):
            converter.convert(["-O", disk_format, source, converter.name(target)], check)

    def capture(
        self, volume_id: str, target: Path, bitmaps: Bitmaps, started: Callable[[], None], check: Check
    ) -> bool:
        """Copy a new snapshot, or only its differences from the snapshot that was kept for `bitmaps.since`."""
        self._untidy.add(volume_id)
        result: dict[str, Any] = {}
        try:
            reading = self._ceph.ask("read_from", volume_id, snapshot=None)
            started()
            snapshot, size, extents, backup = reading["snapshot"], reading["size"], None, None
            if bitmaps.new:
                changes = self._ceph.ask(
                    "changes", volume_id, snapshot=snapshot, since=bitmaps.since, within_s=DIFF_TIMEOUT_S, check=check
                )
                extents, backup = changes["extents"], msgspec.structs.asdict(bitmaps) | {"digest": changes["digest"]}
            with self._converter() as converter:
                source = converter.image(msgspec.convert(reading["target"], RbdTarget), snapshot)
                if extents is None:
                    converter.convert(["-O", "qcow2", source, converter.name(target)], check)
                else:
                    copies.make_empty(target, size, self.machine.owner)
                    converter.copy_blocks(source, target, _blocks(extents), size, check)
            result = {"read": snapshot, "backup": backup}
            return extents is not None
        finally:
            self._ceph.ask("end_copies", volume_id, **result)

    def exports(self, volume_id: str) -> tuple[Export, ...]:
        return msgspec.convert(self._ceph.ask("exports", volume_id), tuple[Export, ...])

    def set_exports(self, volume_id: str, exports: tuple[Export, ...]) -> RbdTargets | None:
        targets = self._change("set_exports", volume_id, exports=msgspec.to_builtins(exports))
        if not exports:
            return None
        self._opening_until = time.monotonic() + OPENING_S
        return msgspec.convert({"targets": targets}, RbdTargets)

    def _look(self) -> None:
        """Poll the pool. Only the failure of a new process counts, because one connection can fail on its own."""
        seen = self._facts["seen"]
        try:
            facts = None if self._trouble else self._poller.poll(seen)
            self._facts, self._trouble = facts or self._ceph.ask("look", seen=seen), ""
        except (VolumeError, NoSpace, OSError) as error:
            self._trouble = getattr(error, "message", None) or f"{error}: see `nova0 doctor`"
            self._facts["states"] = self._states_from_monitors()
        finally:
            self._looked_at = time.monotonic()

    def _states_from_monitors(self) -> list[str]:
        """Ask why the pool does not answer. A Ceph that has never answered is more likely to be misconfigured."""
        try:
            return list(self._ceph.ask("states", within_s=STATES_TIMEOUT_S))
        except (VolumeError, NoSpace, OSError):
            return ["unreachable"] if self._facts["shared"] or self._facts["states"] else []

    def _change(self, action: str, volume_id: str, **arguments: Any) -> Any:
        """One at a time: a second process would blocklist the first."""
        with self._locks.hold(volume_id):
            return self._ceph.ask(action, volume_id, self._generations[volume_id], **arguments)

    def _remove_unused(self, volume_id: str) -> None:
        self._untidy.add(volume_id)
        if self._change("mark_unused", volume_id):
            self._ceph.ask("remove_unused", volume_id, within_s=REMOVE_S)
        self._untidy.discard(volume_id)

    def _new_image(self, volume: Volume, content: Source | Image | None, check: Check, *, replaces: bool) -> None:
        image = self._change("begin_image", volume.id, size=volume.size_bytes, replaces=replaces)
        try:
            if image and content:
                self._fill(volume, image, content, check)
            if image:
                self._change("use_image", volume.id, name=image["name"])
        finally:
            try:
                self._remove_unused(volume.id)
            except (VolumeError, NoSpace, Stale) as error:
                LOG.warning(
                    "%s: volume %s may have a leftover RBD image: %s", self.machine.host, volume.id, error.message
                )

    def _fill(self, volume: Volume, image: dict[str, Any], content: Source | Image, check: Check) -> None:
        with self._converter() as converter, contextlib.ExitStack() as stack:
            if isinstance(content, Image):
                source, _ = content.open(converter, image["size"])
            else:
                source, size = stack.enter_context(self._reading(content, converter))
                if size > image["size"]:
                    raise VolumeError("the volume must be at least as large as its source")
            target = msgspec.convert(self._ceph.ask("write_to", volume.id, name=image["name"]), RbdTarget)
            written = converter.image(target)
            converter.convert(["-n", "--target-is-zero", "-W", "-t", "none", "-O", "raw", source, written], check)

    @contextlib.contextmanager
    def _reading(self, source: Source, converter: Converter) -> Iterator[tuple[str, int]]:
        """Its name for qemu-img, and its bytes."""
        reading, read = self._ceph.ask("read_from", source.volume_id, snapshot=source.snapshot_id), None
        try:
            yield converter.image(msgspec.convert(reading["target"], RbdTarget), reading["snapshot"]), reading["size"]
            read = reading["snapshot"]
        finally:
            self._untidy.add(source.volume_id)
            self._ceph.ask("end_copies", source.volume_id, read=read)

    @contextlib.contextmanager
    def _converter(self) -> Iterator[Converter]:
        try:
            with Converter(storage_daemon.apart(self.machine.owner)) as converter:
                yield converter
        except DriverError as error:
            raise VolumeError(error.message) from error


def _blocks(extents: list[tuple[int, int]]) -> list[int]:
    """Return the numbers of the backup blocks that overlap the extents, in ascending order."""
    ranges = (range(offset // BLOCK_BYTES, (offset + length - 1) // BLOCK_BYTES + 1) for offset, length in extents)
    return sorted(set().union(*ranges))
