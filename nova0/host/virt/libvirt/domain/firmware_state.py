"""The files that hold a guest's UEFI variables and TPM state.

Both belong to one root disk, so a resize or a rebuild that is reverted finds the state that matches the old disk.
The variables are a file beside the disk. libvirt keeps one TPM directory for each UUID, so the directories of the
other disks are renamed to UUID.DISK, and a file in each directory names its disk.
"""

from __future__ import annotations

import os
import shutil
import zlib
from dataclasses import dataclass
from pathlib import Path

from nova0.host.disk.ownership import Owner, passage
from nova0.host.virt.driver import nvram_name
from nova0.host.virt.libvirt.uefi import Firmware
from nova0.objects.devices import MAX_STATE_BYTES, FirmwareState
from nova0.objects.errors import DriverError
from nova0.objects.instance import Instance
from nova0.system import atomic_file

SYSTEM_TPM_DIRECTORY = Path("/var/lib/libvirt/swtpm")
MAX_VARIABLES_BYTES = 64 << 20  # The store of an arm64 guest is padded to this size.
_DISK_FILE = "nova0-disk"
_TPM_FILES = {"1.2": "tpm1.2/tpm-00.permall", "2.0": "tpm2/tpm2-00.permall"}


@dataclass(frozen=True)
class StateFiles:
    """Reads and writes both kinds of state of one server. The methods block, so call them on a native thread."""

    instance: Instance
    state_dir: Path
    owner: Owner
    tpms: TpmStates

    def read(self, disk: str) -> FirmwareState:
        """Return the state that belongs to one of the server's root disks."""
        version = self.instance.devices.tpm_version
        variables = read_variables(self._variables(disk), self.owner)
        return FirmwareState(variables=variables, tpm=self.tpms.read(disk, version) if version else b"")

    def write(self, state: FirmwareState, firmware: Firmware | None) -> None:
        """Replace the state of the server's current root disk. `firmware` is None if the guest boots with a BIOS."""
        disk, version = self.instance.disk, self.instance.devices.tpm_version
        if state.variables and firmware:
            scratch = self.state_dir / "images" / "_transfers" / f"{self.instance.uuid}-nvram"
            passage(scratch.parent)
            write_variables(self._variables(disk), state.variables, firmware.template, self.owner, scratch)
        if state.tpm and version:
            self.tpms.write(disk, version, state.tpm)

    def _variables(self, disk: str) -> Path:
        return self.state_dir / "instances" / self.instance.uuid / nvram_name(disk)


def read_variables(path: Path, owner: Owner) -> bytes:
    """Return the compressed variable store, or nothing if the guest has never started."""
    if not path.exists():
        return b""
    owner.file(path)
    return _compressed(owner.read(path, MAX_VARIABLES_BYTES), "UEFI variables")


def write_variables(path: Path, compressed: bytes, template: Path, owner: Owner, scratch: Path) -> None:
    """Replace the variable store. `scratch` is a path on the same file system that QEMU's user cannot replace."""
    content, size = _expanded(compressed, MAX_VARIABLES_BYTES, "UEFI variables"), template.stat().st_size
    if len(content) != size:
        raise DriverError(
            f"the server's UEFI variables have {len(content)} bytes, but the firmware here ({template}) uses {size}: "
            "install the same firmware build on both hosts"
        )
    atomic_file.write(scratch, content)
    owner.file(scratch)
    atomic_file.move(scratch, path)


@dataclass(frozen=True)
class TpmStates:
    """The TPM directories of one server, below libvirt's directory `root`."""

    root: Path
    uuid: str

    def activate(self, disk: str, has_tpm: bool) -> None:
        """Make libvirt use the state of `disk` at the next start. The guest must be off."""
        active = self.root / self.uuid
        if os.path.exists(active) and (current := self._disk_of_active(disk)) != disk:
            atomic_file.move_directory(active, self._parked(current))
        if not has_tpm:
            return
        if not active.exists() and self._parked(disk).exists():
            atomic_file.move_directory(self._parked(disk), active)
        for directory in (self.root, active):
            if not directory.exists():
                directory.mkdir()
                directory.chmod(0o711)  # swtpm runs as another user.
        if not (active / _DISK_FILE).exists():
            atomic_file.write(active / _DISK_FILE, disk)

    def read(self, disk: str, version: str) -> bytes:
        """Return the compressed state of a disk's TPM, or nothing if the guest has never started."""
        path = self._directory(disk) / _TPM_FILES[version]
        if not path.exists():
            return b""
        swtpm = path.parent.stat()
        return _compressed(Owner(swtpm.st_uid, swtpm.st_gid).read(path, MAX_STATE_BYTES), "TPM state")

    def write(self, disk: str, version: str, compressed: bytes) -> None:
        """Replace the state of a disk's TPM. libvirt gives the files to swtpm's user when the guest starts."""
        path, content = self._directory(disk) / _TPM_FILES[version], _expanded(compressed, MAX_STATE_BYTES, "TPM state")
        shutil.rmtree(path.parent, ignore_errors=True)
        path.parent.mkdir(mode=0o700)
        atomic_file.write(path, content)

    def drop(self, disk: str) -> None:
        """Delete the state that belongs to one disk."""
        if os.path.exists(directory := self._directory(disk)):
            shutil.rmtree(directory)

    def drop_all(self) -> None:
        """Delete all state of the server."""
        for directory in self.root.glob(f"{self.uuid}*") if os.access(self.root, os.W_OK) else ():
            shutil.rmtree(directory)

    def _directory(self, disk: str) -> Path:
        return self.root / self.uuid if self._disk_of_active(None) == disk else self._parked(disk)

    def _parked(self, disk: str | None) -> Path:
        return self.root / f"{self.uuid}.{disk}"

    def _disk_of_active(self, default: str | None) -> str | None:
        marker = self.root / self.uuid / _DISK_FILE
        return marker.read_text() if os.path.exists(marker) else default


def _compressed(content: bytes, what: str) -> bytes:
    if len(compressed := zlib.compress(content, 1)) > MAX_STATE_BYTES:
        raise DriverError(f"the file with the server's {what} is too large to be valid: check what changed it")
    return compressed


def _expanded(compressed: bytes, max_bytes: int, what: str) -> bytes:
    stream = zlib.decompressobj()
    try:
        content = stream.decompress(compressed, max_bytes + 1)
    except zlib.error as error:
        raise DriverError(f"the received copy of the server's {what} is damaged: {error}") from None
    if not stream.eof or len(content) > max_bytes:
        raise DriverError(f"the received copy of the server's {what} is incomplete or too large")
    return content
