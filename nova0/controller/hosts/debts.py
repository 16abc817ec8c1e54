"""What a host is still to do for a server: a call that is written down with the decision that needs it, and made when
the host answers. Nobody waits for a silent host. A debt may be paid twice, or very late."""

from __future__ import annotations

import logging
from typing import Any

from nova0.controller.db.base_table import new_id, now
from nova0.controller.db.compute_tables import HostRow, InstanceRow
from nova0.controller.db.operation_tables import DebtRow
from nova0.controller.db.store import Store
from nova0.mesh.bus import Bus
from nova0.mesh.errors import Busy, CallTimeout, Cancelled, MeshError, OutcomeUnknown, StoreMismatch, Unreachable
from nova0.objects.errors import ControllerUnavailable, DriverError, NetworkError, Stale, VolumeError
from nova0.rpcapi.compute import ComputeAPI

log = logging.getLogger(__name__)
NOT_NOW = (Unreachable, CallTimeout, Busy, Cancelled, OutcomeUnknown, StoreMismatch, ControllerUnavailable)
TRIED_S = 86400.0  # what its host refuses for now stays owed this long
_KEPT_WHEN_OVERTAKEN = ("attach_interface", "change_cdrom", "change_volumes")
# The host asks the store whether these are still wanted, so a generation that was raised since does not end them.
_CHECKED_BY_THE_HOST = (*_KEPT_WHEN_OVERTAKEN, "start")
# Where these fail, the store takes the guest's power as its host reports it.
_SETTLED_BY_A_REPORT = ("start", "stop")


def owe(host: str, method: str, uuid: str, *arguments: Any) -> None:
    """In a transaction: `ComputeAPI.method(uuid, *arguments)`, after what it owes already. A host that has left the
    cluster owes nothing."""
    if HostRow.select().where(HostRow.host == host).exists():
        DebtRow.create(host=host, method=method, subject=uuid, arguments=[uuid, *arguments])


def of_server(uuid: str) -> list[DebtRow]:
    """In a transaction."""
    return DebtRow.where("subject = ? ORDER BY id", uuid)


def pay(store: Store, bus: Bus, debt: DebtRow, timeout_s: float | None = None) -> None:
    """What the host refuses is logged and over, but for what its driver, disk or network fails at and an attach or a
    CD that a later operation has overtaken (TRIED_S). Raises one of NOT_NOW: then it stays owed."""
    asked, arguments, there = new_id(), list(debt.arguments), False
    if debt.method in _CHECKED_BY_THE_HOST and (row := store.read(lambda: InstanceRow.one("uuid", debt.subject))):
        there = row.host == debt.host and row.deleted_at is None
        if there and row.task_state is None:
            arguments[1] = row.generation
    try:
        getattr(bus.stub(ComputeAPI, debt.host, request_id=asked, timeout_s=timeout_s), debt.method)(*arguments)
    except NOT_NOW:
        raise
    except MeshError as error:
        if error.data.get("unanswered") or error.data.get("expired"):
            raise Busy(error.message) from error
        log.warning("%s: deferred call %s for %s failed: %s", debt.host, debt.method, debt.arguments, error.message)
        failed = isinstance(error, DriverError | NetworkError | VolumeError) and debt.method not in _SETTLED_BY_A_REPORT
        overtaken = isinstance(error, Stale) and debt.method in _KEPT_WHEN_OVERTAKEN and there
        if (failed or overtaken) and now() - debt.created_at < TRIED_S:
            bus.acknowledge([asked])
            return
    # SQLite gives the id of a paid debt to the next one
    store.write(lambda: DebtRow.delete().where(DebtRow.id == debt.id, DebtRow.created_at == debt.created_at).execute())
    bus.acknowledge([asked])
