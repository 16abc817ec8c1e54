"""Serves `nova0 store accept` and `nova0 restore`. Only root and the node's user reach it, on the local socket."""

from __future__ import annotations

from nova0.controller.compute.operations.restore_backup import Backup
from nova0.controller.conductor.operation import OperationContext
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.recovery import catalog, comparison, copies, restoring
from nova0.mesh.surface import SELF, Surface, call
from nova0.objects.backup import DiskFormat, Item, OperationStatus, SavedServer, SavedVolume
from nova0.objects.backup_copy import CopyOrder, CopyStatus
from nova0.objects.devices import FirmwareState
from nova0.objects.fields import HostName, Name, Uuid
from nova0.objects.recovery import Difference
from nova0.objects.space import Transfer


class RecoveryAgent(Surface):
    """Exposes the functions of nova0.controller.recovery, which documents them."""

    topic = "recovery"

    def __init__(self, context: OperationContext) -> None:
        self._context = context

    @call(allow=SELF)
    def compare(self, apply: bool, adopt: bool = False, choose: tuple[Name, ...] = ()) -> list[Difference]:
        return comparison.compare(self._context, apply=apply, adopt=adopt, choose=choose)

    @call(allow=SELF)
    def discard(self, copy: Name) -> None:
        comparison.discard(self._context, copy)

    @call(allow=SELF)
    def items(self) -> list[Item]:
        return self._context.store.read(lambda: catalog.existing(DATABASE))

    @call(allow=SELF)
    def lost(self, items: list[Item]) -> list[Item]:
        return restoring.lost(self._context, items)

    @call(allow=SELF)
    def check_space(self, host: HostName | None, transfers: list[Transfer]) -> None:
        restoring.check_space(self._context, host, transfers)

    @call(allow=SELF)
    def restore_server(
        self, saved: SavedServer, disk_format: DiskFormat, firmware: FirmwareState
    ) -> tuple[str, list[str]]:
        return restoring.begin_server(self._context, saved, disk_format, firmware)

    @call(allow=SELF)
    def replace_server(
        self, saved: SavedServer, disk_format: DiskFormat, firmware: FirmwareState, volumes: list[SavedVolume]
    ) -> str:
        return restoring.begin_replacement(self._context, Backup(saved, disk_format, firmware, volumes))

    @call(allow=SELF)
    def restore_volume(self, saved: SavedVolume) -> str:
        return restoring.begin_volume(self._context, saved)

    @call(allow=SELF)
    def check_copy(self, order: CopyOrder) -> None:
        copies.check(self._context, order)

    @call(allow=SELF)
    def begin_copy(self, order: CopyOrder) -> tuple[str, list[str]]:
        return copies.begin(self._context, order)

    @call(allow=SELF)
    def copy_status(self, id: Uuid) -> CopyStatus:
        return copies.status(self._context, id)

    @call(allow=SELF)
    def operation(self, id: Uuid) -> OperationStatus:
        return restoring.status(self._context, id)
