"""What this host remembers of its instances, on disk before it acts: instance, generation, lease, tombstones.

One file an instance, written whole (`nova0.system.atomic_file`); tombstones are lines appended to one file. No
hypervisor and no network may enter.
"""

from __future__ import annotations

import contextlib
import errno
import logging
import re
from collections import OrderedDict
from collections.abc import Callable
from pathlib import Path

import msgspec
from gevent.lock import RLock

from nova0.mesh.errors import BadArguments
from nova0.objects.errors import DriverError
from nova0.objects.host import LocalAction
from nova0.objects.instance import Instance, disk_on
from nova0.objects.instant import is_spare
from nova0.objects.volume import Connection, Mirror
from nova0.system import atomic_file
from nova0.system.threads import offload

LOG = logging.getLogger(__name__)

TOMBSTONES = 10_000  # remembered; a call later than so many deletions is past every retry of the mesh
_UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")


class Mirroring(msgspec.Struct, kw_only=True):
    """Of a swap, until the store's decision is carried out."""

    mirror: Mirror
    generation: int  # the last at which it was asked for
    begun: bool = False
    paused: bool = False  # the guest, for the pivot


class Record(msgspec.Struct, kw_only=True, gc=False):
    """One instance this host was asked to hold."""

    instance: Instance
    generation: int  # highest seen
    leased: bool = False  # was started with the controller's permission
    run: bool = False  # was last asked to run, for resuming after the machine's own restart
    by_person: bool = False  # asked by a person at this machine, and the controller has not decided since
    start_error: str = ""  # The guest is to be resumed, and the last attempt failed for this reason.
    arrived_paused: bool = False  # The guest has not run since a live migration brought it here.
    started_at: float | None = None  # seconds since the epoch, for show
    bases: dict[str, str] = {}  # disk -> the image under it, for disks that are here though `instance` names another
    attachments: list[str] = []  # of volumes for which a connector may run, whatever `instance` names
    exports: dict[str, str] = {}  # Each connector of a container has a hash of the export that it has last opened.
    connections: dict[str, Connection] = {}  # The last connection of each connector is kept unless it has a key.
    mirroring: Mirroring | None = None
    direct: list[str] = []  # those of them that its hypervisor opens itself, with a key that it may hold
    journal: list[LocalAction] = []  # what persons did here, until the controller has it
    bitmaps: list[str] = []  # Backups may have left these dirty bitmaps in the guest's disks.
    quiesced: str = ""  # A backup may have left the guest "frozen", or also "paused".
    snapshots: dict[str, list[str]] = {}  # The cache keeps these images for each snapshot.

    @property
    def uuid(self) -> str:
        return self.instance.uuid

    @property
    def is_spare(self) -> bool:
        """Return whether the server waits in the warm pool, and has never been started."""
        has_started = self.leased or self.started_at is not None
        return not has_started and is_spare(self.instance.metadata) and not disk_on("", self.instance.disk)


_decoder = msgspec.json.Decoder(Record)


class Records:
    """`state_dir`/instances-records/<uuid>.json and tombstones. Raises DriverError where the disk refuses."""

    def __init__(self, host: str, state_dir: Path, most_tombstones: int = TOMBSTONES) -> None:
        self.on_change: Callable[[Record], None] = lambda record: None
        self.host, self.directory, self._most = host, state_dir / "instances-records", most_tombstones
        self._tombstones_path = self.directory / "tombstones"
        self._records: dict[str, Record] = {}
        self._tombstones: OrderedDict[str, int] = OrderedDict()
        self._tombstones_lock = RLock()  # a line appended while the file is written again would be lost
        self._lines = 0  # in the tombstones' file, superseded ones included

    def open(self) -> None:
        """Read what an earlier run left. A record that cannot be read is set aside (.unreadable), reported in the log
        and by `nova0 doctor`, and its guest is left to the comparison with the store. Nothing here keeps a host from
        starting: neither one bad file nor a disk that takes nothing."""
        self.directory.mkdir(parents=True, exist_ok=True, mode=0o700)  # holds user data
        for left in self.directory.glob(".*.new"):  # of a write that a kill cut short
            left.unlink(missing_ok=True)
        for path in self.directory.glob("[!.]*.json"):
            try:
                record = _decoded(path.read_bytes())
                if record.uuid != path.stem:
                    raise msgspec.ValidationError(f"the record belongs to instance {record.uuid}")
                if record.instance.admin_password is not None:  # an earlier version kept it
                    record.instance = without_password(record.instance)
                    with contextlib.suppress(OSError):  # a full disk: at its next change
                        atomic_file.write(path, msgspec.json.encode(record))
                self._records[path.stem] = record
            except (msgspec.DecodeError, OSError) as error:  # DecodeError: also what does not fit
                self._set_aside(path, error)
        try:
            self._read_tombstones()
        except OSError as error:
            LOG.error(
                "%s: cannot read %s: %s: late calls for deleted instances are checked against the database instead",
                self.host,
                self._tombstones_path,
                error,
            )

    def _set_aside(self, path: Path, error: Exception) -> None:
        aside = path.with_suffix(".unreadable")
        try:
            path.rename(aside)
        except OSError as refused:  # a disk that takes nothing: it is found again at the next start
            LOG.warning("%s: cannot move %s aside: %s", self.host, path, refused)
        LOG.error(
            "%s: the record of instance %s cannot be read (%s) and was set aside as %s. The guest keeps running, and "
            "the record is restored from the database: check `nova0 ps --all`, then remove that file",
            *(self.host, path.stem, error, aside),
        )

    def _read_tombstones(self) -> None:
        if not self._tombstones_path.exists():
            return
        lines = self._tombstones_path.read_text(errors="replace").splitlines()
        for line in lines:
            uuid, _, generation = line.partition(" ")
            if _UUID.fullmatch(uuid) and generation.isdecimal() and generation.isascii():  # a line may be torn
                self._remember(uuid, int(generation))
        self._lines = len(lines)
        if self._tombstones_text().decode().splitlines() != lines:
            atomic_file.write(self._tombstones_path, self._tombstones_text())
            self._lines = len(self._tombstones)

    def get(self, uuid: str) -> Record | None:
        return self._records.get(uuid)

    def all(self) -> list[Record]:
        return list(self._records.values())

    def highest(self, uuid: str) -> int:
        """The highest generation this host has seen; 0 for an instance it never met."""
        record = self._records.get(uuid)
        return max(record.generation if record else 0, self._tombstones.get(uuid, 0))

    def deleted_at_generation(self, uuid: str) -> int:
        """The generation at which it was deleted here; 0 when it was not."""
        return self._tombstones.get(uuid, 0)

    def keep(self, record: Record) -> None:
        """On disk when this returns. A guest that is no longer to run loses its pending start."""
        if not record.run:
            record.start_error = ""
        body = msgspec.json.encode(record)
        self._effect(record.uuid, atomic_file.write, self._path(record.uuid), body)
        self._records[record.uuid] = record
        self.on_change(record)

    def set_start_error(self, record: Record, error: str) -> None:
        """Mark a start as pending, or end that with an empty `error`. On a full disk, only memory is updated."""
        if record.start_error != error:
            record.start_error = error
            with contextlib.suppress(DriverError):
                self.keep(record)

    def drop(self, uuid: str) -> None:
        """Forget the record; the tombstone stays."""
        for path in (self._path(uuid), self._path(uuid).with_suffix(".unreadable")):
            self._effect(uuid, path.unlink, True)
        self._records.pop(uuid, None)

    def add_tombstone(self, uuid: str, generation: int) -> None:
        """Leave a tombstone: calls of this and lower generations are refused from now on. On disk when
        this returns; repeating it costs nothing."""
        checked_uuid(uuid)
        with self._tombstones_lock:
            if self._tombstones.get(uuid, 0) >= generation:
                return
            self._effect(uuid, atomic_file.append, self._tombstones_path, f"{uuid} {generation}\n".encode())
            self._remember(uuid, generation)
            self._lines += 1
            if self._lines > 2 * self._most:
                self._effect(uuid, atomic_file.write, self._tombstones_path, self._tombstones_text())
                self._lines = len(self._tombstones)

    def keep_file(self, name: str, body: bytes) -> None:
        """What else this host remembers of its instances, whole or as it was. On disk when this returns."""
        try:
            offload(atomic_file.write, self.directory / name, body)
        except OSError as error:
            raise DriverError(
                f"{self.host}: {self.directory / name} cannot be written ({error}): free space or repair the file "
                "system"
            ) from error

    def _remember(self, uuid: str, generation: int) -> None:
        self._tombstones[uuid] = max(generation, self._tombstones.pop(uuid, 0))
        while len(self._tombstones) > self._most:
            self._tombstones.popitem(last=False)

    def _tombstones_text(self) -> bytes:
        return "".join(f"{uuid} {generation}\n" for uuid, generation in self._tombstones.items()).encode()

    def _path(self, uuid: str) -> Path:
        return self.directory / f"{checked_uuid(uuid)}.json"

    def _effect(self, uuid: str, write: Callable[..., object], *args: object) -> None:
        try:
            offload(write, *args)
        except OSError as error:
            raise DriverError(
                f"{self.host}: cannot record instance {uuid} in {self.directory} ({error}): nothing was done: free "
                "space on this host, or repair its file system, then try again",
                is_disk_full=error.errno in (errno.ENOSPC, errno.EDQUOT),
            ) from error


def _decoded(body: bytes) -> Record:
    """Also a record of before ports had several addresses: an upgrade must not forget what runs while the controller is
    away. Raises msgspec.DecodeError."""
    try:
        return _decoder.decode(body)
    except msgspec.ValidationError as error:
        record = msgspec.json.decode(body)
        try:
            for port in record["instance"]["ports"]:
                port.setdefault("addresses", [{**port, "version": 4}])
        except (AttributeError, KeyError, TypeError):
            raise error from None
        return msgspec.convert(record, Record)


def without_password(instance: Instance) -> Instance:
    """The instance as it is kept: its password goes onto the config drive when that is written, and nowhere else."""
    return msgspec.structs.replace(instance, admin_password=None)


def checked_uuid(uuid: str) -> str:
    """The uuid, fit to be a file's name. Raises BadArguments."""
    if not _UUID.fullmatch(uuid):
        raise BadArguments(f"uuid: {uuid!r} is not a UUID in canonical form", field="uuid")
    return uuid
