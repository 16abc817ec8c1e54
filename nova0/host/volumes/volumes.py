"""The volumes that this host keeps: each order is held against its generation, then given to the pool's driver."""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import gevent
from gevent.event import Event
from msgspec.structs import replace

from nova0.host.disk.incoming import IncomingDisk
from nova0.host.guests.locks import Locks
from nova0.host.volumes import container_roots
from nova0.host.volumes.driver import CAPTURE_SNAPSHOT, GIB, Check, Image, Machine, VolumeDriver
from nova0.host.volumes.encryption import container
from nova0.host.volumes.offered import Offered, streamed
from nova0.host.volumes.records import Record, Records
from nova0.mesh.bus import Bus
from nova0.mesh.errors import StoreMismatch
from nova0.objects.backup import Bitmaps, DiskOffer
from nova0.objects.errors import CaptureInterrupted, ImageUnusable, NoSpace, Stale, VolumeError, VolumeNotFound
from nova0.objects.fields import one_line
from nova0.objects.host import Trouble
from nova0.objects.image import ImageRef
from nova0.objects.space import Transfer
from nova0.objects.volume import CopyFormat, Export, Pool, Source, Targets, Volume, VolumeKey
from nova0.system import atomic_file, free_space
from nova0.system.crashpoints import crash_point
from nova0.system.tasks import Tasks, note_failure
from nova0.system.threads import let_others, offload

LOG = logging.getLogger(__name__)
UPKEEP_S = 0.25
COPIES = "volume-copies"  # below state_path
CONTAINER = "container"  # there, in place of a copy's id

Fetch = Callable[[ImageRef, Callable[[int], None]], Path]


class Volumes:
    """The methods are VolumeAPI's. `fetch`: the image cache's. `changed`: called when its troubles are others.

    Work on a volume's bytes and a change of its exports have a lock each, so that no copy delays the closing of an
    export. What needs a volume without exports takes both."""

    def __init__(
        self,
        machine: Machine,
        drivers: list[VolumeDriver],
        records: Records,
        fetch: Fetch,
        changed: Callable[[], None],
        tasks: Tasks | None = None,
        convert_root: container_roots.Converter | None = None,
    ) -> None:
        self._tasks, self._convert_root = tasks or Tasks(), convert_root
        self.machine, self.records, self._fetch, self._changed = machine, records, fetch, changed
        self.drivers = {driver.backend: driver for driver in drivers}
        self._unopened = dict.fromkeys(self.drivers, "")  # -> why
        self._troubles: dict[str, list[Trouble]] = {}
        self._bytes, self._exports = Locks(), Locks()
        self._keepers: dict[str, gevent.Greenlet] = {}  # The key is a pool, or "" for the deletes.
        self._used = Event()

    def open(self) -> None:
        """A pool that can't be opened says so in the host's report, and is tried again."""
        self.records.open()
        for driver in self.drivers.values():
            self._start(driver)
        self._keepers[""] = gevent.spawn(self.finish_deletes)
        if self._unopened or self.held() or any(one.shared or one.monitors_pool for one in self.drivers.values()):
            self._used.set()

    def add_pool(self, driver: VolumeDriver) -> None:
        """Start to serve a shared pool that `volume_backends` does not list."""
        self.drivers[driver.backend], self._unopened[driver.backend] = driver, ""
        self._start(driver)
        self._used.set()
        gevent.spawn(self._changed)

    def remove_pool(self, backend: str) -> None:
        """Undo `add_pool`, and forget the pool's volumes. Raise OSError."""
        self.records.forget_pool(backend)
        self._keepers.pop(backend).kill()
        self.drivers.pop(backend).close()
        self._unopened.pop(backend, None)
        self._troubles.pop(backend, None)
        gevent.spawn(self._changed)

    def _start(self, driver: VolumeDriver) -> None:
        for record in self.records.all():
            if record.volume.backend == driver.backend and record.state != "deleted":
                driver.admit(record.volume)
        self._open(driver)
        self._keepers[driver.backend] = gevent.spawn(self._keep, driver)

    def close(self) -> None:
        gevent.killall(list(self._keepers.values()))
        for driver in self.drivers.values():
            driver.close()

    def held(self) -> list[Volume]:
        return [record.volume for record in self.records.all() if record.state == "whole"]

    def exists(self, volume: Volume) -> bool:
        """Return whether a volume is complete. A shared pool is asked, because other hosts change it, too."""
        driver = self.drivers.get(volume.backend)
        with self._errors(volume):
            if driver and driver.shared:
                self._record_lun(volume)
                self._adopt(volume.id, volume.backend)
                return bool(driver.size_of(volume.id))
            record = self.records.get(volume.id)
            return record is not None and record.state == "whole"

    def snapshots(self, volume: Volume) -> list[str]:
        """Return the IDs of a volume's snapshots. Raise VolumeError if its pool is unavailable."""
        with self._errors(volume):
            return sorted(self._driver(volume).snapshots(volume.id) - {CAPTURE_SNAPSHOT})

    def exports(self, volume: Volume) -> tuple[Export, ...]:
        """Return a volume's exports. Raise VolumeError if its pool is unavailable."""
        with self._errors(volume):
            return self._driver(volume).exports(volume.id)

    def directory(self, backend: str) -> Path | None:
        """Return the directory of a file pool."""
        return self.drivers[backend].directory() if backend in self.drivers else None

    def revert_needs(self, volume: Volume, snapshot_id: str) -> list[free_space.Need]:
        with self._errors(volume):
            return self._driver(volume).revert_needs(volume.id, snapshot_id)

    def measure(self, volume: Volume, is_mirrored: bool) -> Transfer:
        """Estimate a migration, which copies each snapshot and then, unless a guest mirrors it, the volume."""
        with self._errors(volume):
            driver = self._driver(volume)
            size = driver.copy_bytes(volume.id, None)
            snapshots = [driver.copy_bytes(volume.id, one) for one in self.snapshots(volume)] if size else []
            copies = snapshots if is_mirrored else [*snapshots, size]
            return Transfer(
                stored=max(size, *snapshots, driver.stored_bytes(volume.id)) if snapshots else size,
                received=max(copies, default=0),
                scratch=max(copies) if len(copies) > 1 else 0,  # `update` first collects the changed data.
            )

    def driver_of_lun(self, volume: Volume) -> VolumeDriver:
        """Return the driver of a volume that is an existing LUN, or raise VolumeError."""
        if not (driver := self._driver(volume)).has_luns or not volume.lun:
            raise VolumeError(f"{self.machine.host}: volume {volume.id} is not a LUN in an iSCSI pool")
        return driver

    def pools(self) -> tuple[Pool, ...]:
        return tuple(self._pool(driver) for driver in list(self.drivers.values()))

    def troubles(self) -> list[Trouble]:
        found = [trouble for some in self._troubles.values() for trouble in some]
        for backend in sorted({volume.backend for volume in self.held()} - set(self.drivers)):
            what = f"{self.machine.host} has volumes in the pool {backend}, which is not among its volume_backends"
            found.append(
                Trouble(
                    what=what,
                    remedy="add the pool to volume_backends again, and restart nova0",
                    key=f"unknown pool {backend}",
                )
            )
        for id, path in self.records.damaged.items():
            found.append(
                Trouble(what=one_line(f"{path} can't be read"), remedy="restore it from a backup", key=f"record {id}")
            )
        return found

    def create(
        self, volume: Volume, source: Source | None = None, image: ImageRef | None = None, key: VolumeKey | None = None
    ) -> None:
        with self._errors(volume):
            if source and (image or source.volume_id == volume.id):
                raise VolumeError("the source must be either an image or another volume")
            driver = self._announce(volume)
            with self._bytes.hold(volume.id), contextlib.ExitStack() as stack:
                if self._admit(volume, whole=False).state == "whole":
                    return
                check = partial(self._refuse_deleted, volume.id)
                if source:
                    self._adopt(source.volume_id, volume.backend)
                    stack.enter_context(self._bytes.hold(source.volume_id))
                    self._refuse_unfit(source, volume)
                content = source or stack.enter_context(self._content(volume, image, key, check))
                driver.create(volume, content, check)
                crash_point("host.volume.made")
                self._note(volume.id, size_gb=volume.size_gb)

    def delete(self, volume: Volume) -> None:
        with self._errors(volume):
            driver = self.drivers.get(volume.backend)
            if driver and driver.shared and not self.records.get(volume.id):
                self._announce(volume)  # another host may have made some of it
            with self.records.lock:
                known = self.records.get(volume.id)
                if known is not None and not known.is_tombstone:
                    self._driver(self._admit(volume, whole=False).volume)
                if known is None or not known.is_tombstone:
                    self.records.put(Record(volume=volume, state="deleting" if known else "deleted"))
            crash_point("host.volume.tombstone")
            with self._bytes.hold(volume.id), self._exports.hold(volume.id):
                record = self.records.get(volume.id)
                if record is not None and record.state == "deleting":
                    driver = self._driver(record.volume)
                    driver.admit(volume)
                    driver.delete(volume.id)
                    self._drop_copies(volume.id, "*")
                    self.records.put(replace(record, state="deleted"))

    def finish_deletes(self) -> None:
        """Those that were cut short; and of the other volumes, what work that was cut short has left."""
        self.records.drop_old_tombstones()
        for record in self.records.all():
            if record.state == "deleting":
                try:
                    self.delete(record.volume)
                except (VolumeError, NoSpace, Stale) as error:
                    note_failure(error)
                    LOG.warning("%s", error.message)
            elif record.state == "whole" and record.volume.backend not in self._unopened:
                self._tidy(record.volume)

    def _tidy(self, volume: Volume) -> None:
        let_others()
        if self._bytes.held(volume.id) or volume.backend not in self.drivers:
            return
        try:
            with self._errors(volume), self._bytes.hold(volume.id):
                self._refuse_deleted(volume.id)
                self.drivers[volume.backend].tidy(volume.id)
                for path in (self.machine.state_dir / COPIES).glob(f"{volume.id}.{'?' * 36}.part"):
                    offload(atomic_file.remove, path)
                self._drop_copies(volume.id, CONTAINER)
        except (VolumeError, NoSpace, Stale) as error:
            LOG.warning("%s", error.message)

    def extend(self, volume: Volume) -> None:
        with self._alone(volume) as driver:
            size_gb = self._admit(volume).volume.size_gb
            if volume.size_gb < size_gb:
                raise VolumeError(f"the volume is {size_gb} GiB, and can't shrink to {volume.size_gb} GiB")
            if volume.size_gb > size_gb:
                if not driver.extends_online:
                    _refuse_exported(driver, volume)
                driver.extend(volume)
                self._note(volume.id, size_gb=volume.size_gb)

    def snapshot(self, volume: Volume, snapshot_id: str) -> None:
        with self._reading(volume) as driver:
            driver.snapshot(volume.id, snapshot_id)

    def delete_snapshot(self, volume: Volume, snapshot_id: str) -> None:
        with self._reading(volume) as driver:
            driver.delete_snapshot(volume.id, snapshot_id)

    def revert(self, volume: Volume, snapshot_id: str) -> None:
        with self._alone(volume) as driver:
            _refuse_exported(driver, volume)
            driver.revert(self._admit(volume).volume, snapshot_id, partial(self._refuse_deleted, volume.id))

    def reimage(self, volume: Volume, image: ImageRef, key: VolumeKey | None = None) -> None:
        with self._alone(volume) as driver:
            _refuse_exported(driver, volume)
            check = partial(self._refuse_deleted, volume.id)
            known = self._admit(volume).volume
            with self._content(known, image, key, check) as content:
                assert content is not None
                driver.reimage(known, content, check)

    def set_exports(self, volume: Volume, exports: tuple[Export, ...], doubt: str = "") -> Targets | None:
        """`doubt`: why the store is in doubt. It may not know of a guest, so it opens exports and closes none."""
        with self._errors(volume), self._exports.hold(volume.id):
            if len({export.name for export in exports}) < len(exports):
                raise VolumeError("two exports have the same name")
            driver = self._driver(self._admit(volume).volume)
            if doubt and exports and not driver.knows_exports:
                raise StoreMismatch(f"{self.machine.host}: another guest may be using volume {volume.id}: {doubt}")
            if doubt and any(export not in exports for export in driver.exports(volume.id)):
                raise StoreMismatch(
                    f"{self.machine.host}: refusing to close the exports of volume {volume.id}: {doubt}"
                )
            return driver.set_exports(volume.id, exports)

    def make_copy(
        self,
        volume: Volume,
        copy_id: str,
        disk_format: CopyFormat,
        snapshot_id: str | None = None,
        most_bytes: int | None = None,
    ) -> None:
        with self._reading(volume) as driver:
            whole = self._copy(volume.id, copy_id)
            if whole.exists():
                return
            part = whole.with_suffix(".part")
            whole.parent.mkdir(mode=0o700, exist_ok=True)
            part.unlink(missing_ok=True)
            self.machine.owner.file(part)

            def check() -> None:
                self._refuse_deleted(volume.id)
                if not part.exists():
                    raise VolumeError("the copy was cancelled")
                if most_bytes is not None and part.stat().st_size > most_bytes:
                    raise NoSpace(f"the copy exceeds the limit of {most_bytes} bytes", over=True)
                free_space.check("a copy of the volume", part)

            try:
                driver.copy_out(volume.id, disk_format, part, check, snapshot_id)
                check()
                offload(atomic_file.move, part, whole)
            finally:
                part.unlink(missing_ok=True)

    def capture(
        self, volume: Volume, target: Path, bitmaps: Bitmaps, started: Callable[[], None], check: Check
    ) -> bool:
        """Run `VolumeDriver.capture`. Any other work on the volume's data interrupts it."""

        def check_contention() -> None:
            check()
            if self._bytes.is_contended(volume.id):
                raise CaptureInterrupted("another operation on the volume has started")

        if self._bytes.held(volume.id):
            raise CaptureInterrupted("another operation on the volume is in progress")
        with self._reading(volume) as driver:
            return driver.capture(volume.id, target, bitmaps, started, check_contention)

    def take_copy(self, volume: Volume, copy_id: str, offered: Offered, in_place: bool = False) -> None:
        with self._errors(volume):
            driver, path = self._announce(volume), self._copy(volume.id, copy_id).with_suffix(".taken")
            check = partial(self._refuse_deleted, volume.id)
            with self._bytes.hold(volume.id):
                self._admit(volume, whole=False)
                image = offered.image(path, volume, self.machine.owner, check)
                crash_point("host.volume.fetched")
                try:
                    with self._exports.hold(volume.id):
                        self._fill(driver, volume, image, check, in_place)
                finally:
                    offload(atomic_file.remove, path)

    def restore(self, volume: Volume, copy_id: str, bus: Bus, offer: DiskOffer) -> None:
        with self._errors(volume):
            driver, path = self._announce(volume), self._copy(volume.id, copy_id).with_suffix(".taken")
            check = partial(self._refuse_deleted, volume.id)
            with self._bytes.hold(volume.id), IncomingDisk(bus, offer, self.machine.state_dir, check) as disk:
                self._admit(volume, whole=False)
                try:
                    with self._exports.hold(volume.id):
                        self._fill(driver, volume, streamed(disk, path, volume, self.machine.owner), check, False)
                finally:
                    offload(atomic_file.remove, path)

    def _fill(self, driver: VolumeDriver, volume: Volume, image: Image, check: Check, in_place: bool) -> None:
        record = self._admit(volume, whole=False)
        if record.state != "whole":
            driver.delete(volume.id)  # it may be whole but for its record, and of another copy
            driver.create(volume, image, check)
        else:
            _refuse_exported(driver, volume)
            if volume.size_gb < record.volume.size_gb:
                raise VolumeError(
                    f"the volume is {record.volume.size_gb} GiB, and can't shrink to {volume.size_gb} GiB"
                )
            if volume.size_gb > record.volume.size_gb:
                driver.extend(volume)
            (driver.update if in_place else driver.reimage)(volume, image, check)
        crash_point("host.volume.filled")
        self._note(volume.id, size_gb=volume.size_gb)

    def _announce(self, volume: Volume) -> VolumeDriver:
        """One that is to be made has a record before it has any byte."""
        driver = self._driver(volume)
        self._used.set()
        self._adopt(volume.id, volume.backend)
        self.records.note_pool(driver.backend, driver.entry)
        with self.records.lock:
            if self.records.get(volume.id) is None:
                self.records.put(Record(volume=volume, state="creating"))
        return driver

    @contextlib.contextmanager
    def copy(self, volume: Volume, copy_id: str) -> Iterator[Path]:
        with self._errors(volume):
            yield self._copy(volume.id, copy_id)

    def drop_copy(self, volume: Volume, copy_id: str) -> None:
        with self._errors(volume):
            self._drop_copies(volume.id, copy_id)

    def _copy(self, volume_id: str, copy_id: str) -> Path:
        return self.machine.state_dir / COPIES / f"{volume_id}.{copy_id}.whole"

    def _drop_copies(self, volume_id: str, copy_id: str) -> None:
        for path in (self.machine.state_dir / COPIES).glob(f"{volume_id}.{copy_id}.*"):
            offload(atomic_file.remove, path)

    @contextlib.contextmanager
    def _content(
        self, volume: Volume, image: ImageRef | None, key: VolumeKey | None, check: Check
    ) -> Iterator[Image | None]:
        """What its driver is to write."""
        if volume.encrypted != (key is not None):
            raise VolumeError("a key is required for an encrypted volume, and not allowed for an unencrypted one")
        given, owner = self._image(image, check) if image else None, self.machine.owner
        scratch = self._copy(volume.id, CONTAINER)
        with (
            container_roots.as_disk(given, volume, scratch.with_suffix(".root"), owner, self._convert_root) as clear,
            container.of(volume, key, clear, scratch, owner, check)
            if key
            else contextlib.nullcontext(clear) as content,
        ):
            yield content

    def _image(self, image: ImageRef, check: Check) -> Image:
        return Image(image, lambda: self._fetch(image, lambda percent: check()))

    @contextlib.contextmanager
    def _reading(self, volume: Volume) -> Iterator[VolumeDriver]:
        """For what leaves its bytes as they are: a later generation that comes while it waits does not end it."""
        with self._errors(volume):
            self._admit(volume)
            with self._bytes.hold(volume.id):
                self._refuse_deleted(volume.id)
                yield self._driver(volume)

    @contextlib.contextmanager
    def _alone(self, volume: Volume) -> Iterator[VolumeDriver]:
        with self._errors(volume), self._bytes.hold(volume.id), self._exports.hold(volume.id):
            yield self._driver(self._admit(volume).volume)

    def _admit(self, volume: Volume, whole: bool = True) -> Record:
        """Its record, which has this generation on disk when it is returned."""
        if whole:
            self._record_lun(volume)
            self._adopt(volume.id, volume.backend)
        with self.records.lock:
            record = self.records.get(volume.id)
            self._refuse_deleted(volume.id)
            if record is None or record.volume.backend != volume.backend:
                raise VolumeNotFound(f"the volume is not in the pool {volume.backend}")
            known = record.volume.generation
            if volume.generation < known:
                raise Stale(f"generation {volume.generation} is older than {known}", known=known)
            if whole and record.state != "whole":
                raise VolumeNotFound("the volume's creation never completed: delete it")
            label = volume.label or record.volume.label
            record = replace(record, volume=replace(record.volume, generation=volume.generation, label=label))
            self.records.put(record)
            if volume.backend in self.drivers:
                self.drivers[volume.backend].admit(volume)
            return record

    def _record_lun(self, volume: Volume) -> None:
        """Record a LUN when the controller first names it, because no host creates such a volume."""
        with self.records.lock:
            if volume.lun and self.records.get(volume.id) is None:
                driver = self.driver_of_lun(volume)
                self.records.note_pool(driver.backend, driver.entry)
                self.records.put(Record(volume=volume, state="whole"))
                driver.admit(volume)

    def _adopt(self, volume_id: str, backend: str) -> None:
        """Make a record of one that another host has made in a shared pool."""
        driver, record = self.drivers.get(backend), self.records.get(volume_id)
        if (
            driver
            and driver.shared
            and (not record or record.state == "creating")
            and (size := driver.size_of(volume_id))
        ):
            self.records.note_pool(backend, driver.entry)
            with self.records.lock:
                if self.records.get(volume_id) == record:
                    generation, (size_gb, header) = record.volume.generation if record else 0, divmod(size, GIB)
                    volume = Volume(
                        id=volume_id, generation=generation, backend=backend, size_gb=size_gb, encrypted=header > 0
                    )
                    self.records.put(Record(volume=volume, state="whole"))
                    driver.admit(volume)

    def _note(self, volume_id: str, size_gb: int) -> None:
        with self.records.lock:
            self._refuse_deleted(volume_id)
            record = self.records.get(volume_id)
            assert record is not None
            self.records.put(Record(volume=replace(record.volume, size_gb=size_gb), state="whole"))

    def _refuse_deleted(self, volume_id: str) -> None:
        record = self.records.get(volume_id)
        if record is not None and record.is_tombstone:
            raise Stale("the volume was deleted", known=record.volume.generation)

    def _refuse_unfit(self, source: Source, volume: Volume) -> None:
        record = self.records.get(source.volume_id)
        if record is None or record.state != "whole" or record.volume.backend != volume.backend:
            raise VolumeNotFound(f"the source {source.volume_id} is not in the pool {volume.backend}")
        if record.volume.encrypted != volume.encrypted:
            raise VolumeError("the volume and its source must both be encrypted or both be unencrypted")
        if not source.snapshot_id and record.volume.size_gb > volume.size_gb:
            raise VolumeError(f"the volume must be at least as large as its source ({record.volume.size_gb} GiB)")

    def _driver(self, volume: Volume) -> VolumeDriver:
        if volume.backend not in self.drivers:
            raise VolumeError(f"there is no pool {volume.backend}: add it to volume_backends")
        if volume.backend in self._unopened:
            raise VolumeError(self._unopened[volume.backend])
        return self.drivers[volume.backend]

    @contextlib.contextmanager
    def _errors(self, volume: Volume) -> Iterator[None]:
        where = f"{self.machine.host}: volume {volume.id}"
        try:
            yield
        except (VolumeError, VolumeNotFound, NoSpace, Stale, ImageUnusable) as error:
            message = error.message.removeprefix(f"{self.machine.host}: ")
            raise type(error)(f"{where}: {message}", **error.data) from error
        except OSError as error:
            kind = NoSpace if atomic_file.is_full(error) else VolumeError
            raise kind(f"{where}: {error}: free space there, or check that disk") from error

    def _pool(self, driver: VolumeDriver) -> Pool:
        trouble = self._unopened.get(driver.backend)
        if trouble is None:
            try:
                pool, directory = driver.pool(), driver.directory()
                is_same = directory is not None and directory.stat().st_dev == self.machine.state_dir.stat().st_dev
                return replace(pool, on_state_disk=is_same)
            except (VolumeError, OSError) as error:
                trouble = _words(driver, error)
        return Pool(backend=driver.backend, driver=driver.name, total_gb=0, free_gb=0, trouble=trouble)

    def _open(self, driver: VolumeDriver) -> None:
        try:
            ids = [volume.id for volume in self.held() if volume.backend == driver.backend]
            driver.open(ids)
            if ids:
                self.records.note_pool(driver.backend, driver.entry)
            del self._unopened[driver.backend]
        except (VolumeError, NoSpace, OSError) as error:
            self._unopened[driver.backend] = _words(driver, error)

    def _keep(self, driver: VolumeDriver) -> None:
        def news() -> object:
            pool = self._pool(driver) if driver.shared or driver.monitors_pool else None
            return self._unopened.get(driver.backend), self._troubles.get(driver.backend, []), pool

        self._used.wait()
        before = news()
        while True:
            gevent.sleep(UPKEEP_S)
            try:
                with self._tasks.run(f"check pool {driver.backend}"):
                    if driver.backend in self._unopened:
                        self._open(driver)
                    else:
                        self._troubles[driver.backend] = driver.upkeep()
                    if before != (before := news()):
                        gevent.spawn(self._changed)
            except Exception:
                LOG.exception("%s: the periodic check of pool %s failed", self.machine.host, driver.backend)
                gevent.sleep(40 * UPKEEP_S)


def _words(driver: VolumeDriver, error: Exception) -> str:
    return one_line(f"pool {driver.backend}: {getattr(error, 'message', None) or f'{error}: check that disk'}")


def _refuse_exported(driver: VolumeDriver, volume: Volume) -> None:
    if driver.exports(volume.id):
        raise VolumeError("the volume is in use: detach it first")
