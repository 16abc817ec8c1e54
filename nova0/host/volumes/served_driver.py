"""The base of the drivers whose volumes are stored on one host and served over NBD."""

from __future__ import annotations

import contextlib
import shutil
from abc import abstractmethod
from collections.abc import Iterator
from pathlib import Path

from nova0.host.disk.copies import QemuImg
from nova0.host.volumes import storage_daemon
from nova0.host.volumes.driver import Machine, VolumeDriver
from nova0.host.volumes.serving import Disk, Serving
from nova0.objects.errors import DriverError, VolumeError
from nova0.objects.host import Trouble
from nova0.objects.volume import Export, NbdTarget
from nova0.system.packages import install_hint

PROGRAMS = {storage_daemon.PROGRAM: storage_daemon.PACKAGE, "qemu-img": "qemu-utils", "setpriv": "util-linux"}


def require_programs() -> None:
    """Raise VolumeError if a program that serves volumes is not installed."""
    for program, package in PROGRAMS.items():
        if shutil.which(program) is None:
            raise VolumeError(f"{program} was not found: {install_hint(package)}")


class ServedDriver(VolumeDriver):
    """Runs a storage daemon for each volume that has exports."""

    extends_online = True

    def __init__(self, backend: str, argument: str, machine: Machine) -> None:
        super().__init__(backend, argument, machine)
        self._servings: dict[str, Serving] = {}
        machine.direct_disks.pools.append(self._servings)
        machine.local_servers.append(self._serve_locally)
        machine.reserved_ports.append(lambda: {one.wanted.port for one in self._servings.values() if one.wanted})

    @abstractmethod
    def _served_disk(self, volume_id: str) -> Disk:
        """Return the object through which the volume's daemon opens the data."""

    def open(self, volume_ids: list[str]) -> None:
        running = storage_daemon.running() if volume_ids else {}
        for volume_id in volume_ids:
            self._serving(volume_id, running).upkeep()

    def upkeep(self) -> list[Trouble]:
        for serving in self._servings.values():
            serving.upkeep()
        remedy = "fix the cause; guests that use the volume wait until then"
        failures = {id: serving.restarts.failure for id, serving in self._servings.items()}
        return [Trouble(what=what, remedy=remedy, key=f"export {id}") for id, what in failures.items() if what]

    def close(self) -> None:
        for serving in list(self._servings.values()):
            serving.close()

    def exports(self, volume_id: str) -> tuple[Export, ...]:
        wanted = self._serving(volume_id).wanted
        return wanted.exports if wanted else ()

    def set_exports(self, volume_id: str, exports: tuple[Export, ...]) -> NbdTarget | None:
        return self._serving(volume_id).set(exports)

    def _serve_locally(self, export: Export) -> Path | None:
        found = [one for one in self._servings.values() if one.wanted and export in one.wanted.exports]
        return found[0].serve_locally(export) if found else None

    def _serving(self, volume_id: str, among: storage_daemon.Running | None = None) -> Serving:
        if volume_id not in self._servings:
            self._servings[volume_id] = Serving(self.machine, volume_id, self._served_disk(volume_id), among or {})
        return self._servings[volume_id]

    def _stop_serving(self, volume_id: str) -> None:
        serving = self._serving(volume_id, None if volume_id in self._servings else storage_daemon.running())
        serving.set(())
        serving.close()
        del self._servings[volume_id]

    @contextlib.contextmanager
    def _qemu_img(self) -> Iterator[QemuImg]:
        try:
            with QemuImg(storage_daemon.apart(self.machine.owner)) as qemu_img:
                yield qemu_img
        except DriverError as error:
            raise VolumeError(error.message) from error
