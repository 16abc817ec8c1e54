"""The queue of calls that are made when their host is reachable, so that no operation has to wait for that host.

A call is enqueued in the transaction that makes it necessary. It may be delivered twice, or very late. Functions that
take no `store` run inside a transaction.
"""

from __future__ import annotations

import logging
from typing import Any

import msgspec

from nova0.controller.db.base_table import new_id, now
from nova0.controller.db.compute_tables import HostRow, InstanceRow
from nova0.controller.db.operation_tables import DeferredCallRow
from nova0.controller.db.store import Store
from nova0.controller.hosts import retry
from nova0.controller.hosts.stubs import intercept
from nova0.mesh.bus import Bus
from nova0.mesh.errors import Busy, CallTimeout, Cancelled, MeshError, OutcomeUnknown, StoreMismatch, Unreachable
from nova0.objects.errors import ControllerUnavailable, DriverError, NetworkError, Stale, VolumeError
from nova0.objects.volume import Volume
from nova0.rpcapi.compute import ComputeAPI
from nova0.rpcapi.volume import VolumeAPI
from nova0.system.tasks import note_failure

log = logging.getLogger(__name__)
NOT_NOW = (Unreachable, CallTimeout, Busy, Cancelled, OutcomeUnknown, StoreMismatch, ControllerUnavailable)
_KEPT_WHEN_OVERTAKEN = ("attach_interface", "change_cdrom", "change_volumes")
# The host asks the store whether these are still wanted, so a generation that was raised since does not end them.
_CHECKED_BY_THE_HOST = (*_KEPT_WHEN_OVERTAKEN, "start")
# Where these fail, the store takes the guest's power as its host reports it.
_SETTLED_BY_A_REPORT = ("start", "stop")
SET_EXPORTS = VolumeAPI.set_exports.__name__


def enqueue(host: str) -> ComputeAPI:
    """Return a typed stub whose calls are appended to the host's queue. They return None."""
    return intercept(ComputeAPI, lambda method, *args: _append(host, ComputeAPI.topic, method, args[0], args))


def enqueue_drop_copy(host: str, volume: Volume, copy_id: str) -> None:
    """Queue the removal of a temporary copy of a volume."""
    _append(host, VolumeAPI.topic, VolumeAPI.drop_copy.__name__, copy_id, (volume, copy_id))


def enqueue_exports(volume_id: str) -> None:
    """Queue an update of a volume's exports, unless one is queued already.

    Its host and arguments are looked up on delivery, by `volume.servers.exports.deliver`.
    """
    call = DeferredCallRow.insert(host="", topic=VolumeAPI.topic, method=SET_EXPORTS, subject=volume_id)
    call.on_conflict_ignore().execute()


def _append(host: str, topic: str, method: str, subject: str, arguments: tuple[Any, ...]) -> None:
    if HostRow.select().where(HostRow.host == host).exists():  # Otherwise, it has left the cluster.
        stored = msgspec.to_builtins(list(arguments))
        DeferredCallRow.create(host=host, topic=topic, method=method, subject=subject, arguments=stored)


def discard(subject: str, except_method: str = "") -> None:
    """Remove the queued calls for a server or volume."""
    table = DeferredCallRow
    table.delete().where(table.subject == subject, table.method != except_method).execute()


def of_server(uuid: str) -> list[DeferredCallRow]:
    return DeferredCallRow.where("subject = ? ORDER BY id", uuid)


def for_compute_agent(host: str) -> list[DeferredCallRow]:
    return DeferredCallRow.where("host = ? AND topic = ? ORDER BY id", host, ComputeAPI.topic)


def for_volume_agents() -> list[DeferredCallRow]:
    return DeferredCallRow.where("topic = ? ORDER BY id", VolumeAPI.topic)


def deliver(store: Store, bus: Bus, call: DeferredCallRow, timeout_s: float | None = None) -> None:
    """Make a call and remove it from the queue. If one of NOT_NOW is raised, the call stays queued.

    A call that the host rejects is logged and removed. However, a call for a server stays queued for a limited time
    after a driver, disk or network error, or if a later operation has overtaken a device change.
    """
    request_id, arguments, is_on_host = new_id(), list(call.arguments), False
    is_compute = call.topic == ComputeAPI.topic
    if call.method in _CHECKED_BY_THE_HOST and (row := store.read(lambda: InstanceRow.one("uuid", call.subject))):
        is_on_host = row.host == call.host and row.deleted_at is None
        if is_on_host and row.task_state is None:
            arguments[1] = row.generation
    try:
        agent = bus.stub(ComputeAPI if is_compute else VolumeAPI, call.host, request_id=request_id, timeout_s=timeout_s)
        getattr(agent, call.method)(*arguments)
    except NOT_NOW:
        raise
    except MeshError as error:
        if error.data.get("unanswered") or error.data.get("expired"):
            raise Busy(error.message) from error
        log.warning(
            "%s: deferred call %s for %s failed: %s",
            call.host,
            call.method,
            call.arguments if is_compute else call.subject,
            error.message,
        )
        failed = isinstance(error, DriverError | NetworkError | VolumeError) and call.method not in _SETTLED_BY_A_REPORT
        overtaken = isinstance(error, Stale) and call.method in _KEPT_WHEN_OVERTAKEN and is_on_host
        expired = retry.FAILED_DEFERRED_CALL.is_exhausted(elapsed_s=now() - call.created_at)
        if failed:
            note_failure(error)
        if is_compute and (failed or overtaken) and not expired:
            bus.acknowledge([request_id])
            return
    # SQLite reuses the ID of a deleted row.
    same = (DeferredCallRow.id == call.id) & (DeferredCallRow.created_at == call.created_at)
    store.write(lambda: DeferredCallRow.delete().where(same).execute())
    bus.acknowledge([request_id])
