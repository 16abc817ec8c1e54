"""Gives guests' hosts the login for LUNs that an administrator has managed, for the entry `NAME:iscsi:/SETTINGS`.

The driver never writes to a LUN, and cannot close an export. The controller has the export's host disconnect instead.
"""

from __future__ import annotations

import hashlib
import json
import os
import socket
import time
from pathlib import Path
from typing import NoReturn

from nova0.drivers.findings import WARNING, Finding, Look
from nova0.host.disk.copies import QemuImg, supports
from nova0.host.volumes import storage_daemon
from nova0.host.volumes.driver import Machine, VolumeDriver
from nova0.host.volumes.iscsi import login
from nova0.objects.errors import DriverError, NotSupported, VolumeError
from nova0.objects.volume import Export, IscsiTarget, Pool, Volume
from nova0.system import memfd
from nova0.system.packages import qemu_protocol_hint

CONNECT_TIMEOUT_S = 5.0
INSPECT_TIMEOUT_S = 20.0


class IscsiVolumeDriver(VolumeDriver):
    name = "iscsi"
    shared = True
    has_luns = True
    knows_exports = False

    def __init__(self, backend: str, argument: str, machine: Machine) -> None:
        super().__init__(backend, argument, machine)
        if not os.path.isabs(argument):
            raise ValueError(f"the settings file needs an absolute path: use {backend}:iscsi:/PATH/TO/SETTINGS")
        self._volumes: dict[str, Volume] = {}
        self._shared = ""

    @classmethod
    def findings(cls, argument: str, look: Look) -> list[Finding]:
        if not supports(look.program("qemu-img") or "qemu-img", "iscsi"):
            return [Finding("volumes", WARNING, "QEMU lacks iSCSI", qemu_protocol_hint("iscsi", look.root))]
        try:
            settings = login.read(argument)
            socket.create_connection(login.address(settings), CONNECT_TIMEOUT_S).close()
        except VolumeError as error:
            return [Finding("volumes", WARNING, *error.message.rsplit(": ", 1))]
        except (OSError, UnicodeError) as error:
            found = f"the iSCSI portal {settings.portal} is unreachable ({error})"
            return [Finding("volumes", WARNING, found, f"start the NAS, or fix the portal in {argument}")]
        return []

    @classmethod
    def remove(cls, backend: str, argument: str, state_dir: Path, volume_ids: list[str]) -> None:
        raise VolumeError(f"the volumes of the pool {backend} are on a NAS, and are not removed with a host")

    def open(self, volume_ids: list[str]) -> None:
        login.read(self.argument)

    def pool(self) -> Pool:
        try:
            settings, trouble = login.read(self.argument), ""
            self._shared = hashlib.sha256(f"{settings.portal} {settings.user}".encode()).hexdigest()[:32]
        except VolumeError as error:
            trouble = f"pool {self.backend}: {error.message}"
        return Pool(backend=self.backend, driver=self.name, total_gb=0, free_gb=0, shared=self._shared, trouble=trouble)

    def lun_target(self, lun: str) -> IscsiTarget:
        return IscsiTarget(login=login.read(self.argument), lun=lun)

    def lun_size(self, lun: str) -> int:
        target, deadline = self.lun_target(lun), time.monotonic() + INSPECT_TIMEOUT_S
        name = "json:" + json.dumps({"driver": "raw", "file": login.block_node(target)})

        def check() -> None:
            if time.monotonic() > deadline:
                raise DriverError(f"no answer within {INSPECT_TIMEOUT_S:g} s")

        try:
            with (
                QemuImg(storage_daemon.apart(self.machine.owner)) as qemu_img,
                memfd.holding(target.login.secret.encode()) as secret,
            ):
                option = f"--object=secret,id={login.SECRET_ID},file={qemu_img.passed(secret)}"
                return int(json.loads(qemu_img.run(["info", "--output=json", option, name], check))["virtual-size"])
        except DriverError as error:
            reason = error.message.rpartition("}': ")[2]  # QEMU repeats the block node first.
            raise VolumeError(
                f"{lun} cannot be opened ({reason}): check its name, the pool's login and `nova0 doctor`"
            ) from None

    def admit(self, volume: Volume) -> None:
        self._volumes[volume.id] = volume

    def size_of(self, volume_id: str) -> int | None:
        return self._volumes[volume_id].size_bytes if volume_id in self._volumes else None

    def delete(self, volume_id: str) -> None:
        self._volumes.pop(volume_id, None)

    def snapshots(self, volume_id: str) -> set[str]:
        return set()

    def exports(self, volume_id: str) -> tuple[Export, ...]:
        return ()

    def set_exports(self, volume_id: str, exports: tuple[Export, ...]) -> None:
        """Do nothing, because the NAS decides who may log in."""

    def _refuse(self, *_: object, **__: object) -> NoReturn:
        raise NotSupported("nova0 does not create, copy or change iSCSI LUNs: use the NAS for that")

    create = extend = snapshot = delete_snapshot = revert = reimage = copy_out = _refuse
