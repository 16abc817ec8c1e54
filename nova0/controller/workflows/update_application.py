"""Updates an OCI container: it takes a snapshot, rebuilds the server, and verifies that the new program stays up."""

from __future__ import annotations

import hashlib
import math
import re
import time
import uuid
from collections.abc import Callable
from contextlib import suppress
from typing import Any

import msgspec

from nova0.controller.caller import Caller
from nova0.controller.compute import applications, console, server_snapshots
from nova0.controller.compute.operations import create_snapshot, delete_snapshot, in_place, restore_snapshot
from nova0.controller.compute.operations.rebuild import REBUILD, Rebuild, RebuildOptions
from nova0.controller.conductor import cancellation
from nova0.controller.conductor.base import Done, Failed, RetryAfter
from nova0.controller.conductor.kinds import Task
from nova0.controller.conductor.workflow import Progress, Result, Workflow
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.image_tables import ImageMemberRow, ImageRow
from nova0.controller.db.operation_tables import UNFINISHED, OperationRow
from nova0.controller.errors import ApiError, BadRequest, Conflict
from nova0.controller.hosts import privacy
from nova0.controller.image import boot_image, catalogue
from nova0.controller.image.service import images
from nova0.controller.servers import instances, preconditions, server_actions
from nova0.controller.volume.servers import sharing
from nova0.mesh.errors import MeshError
from nova0.objects import oci
from nova0.objects.share import MOUNTED_KINDS
from nova0.objects.states import VmState

_INTERRUPTED = "was stopped by another request before it was verified"
POLL_INTERVAL_S, WATCH_INTERVAL_S = 0.1, 0.5
KEPT_SNAPSHOTS = 2  # The older one still has the working version if the update before this one has failed.
_SNAPSHOT_FORMAT, _SNAPSHOT_NAME = "before-update-%Y%m%d-%H%M%S", re.compile(r"before-update-[0-9]{8}-[0-9]{6}")
# A user who requests one of these operations during the watch causes the program to exit.
_STOPPING = ("stop", "reboot", "rebuild", "change_settings", "change_shares", "restore_snapshot", "restore_backup",
             "restore_plan_backup", "resize", "migrate", "shelve", "soft_delete", "evacuate")  # fmt: skip
CURRENT, UNCHANGED, UPDATED, CRASHED, ROLLED_BACK = "current", "unchanged", "updated", "crashed", "rolled back"
ROLLBACK_FAILED = "rollback failed"  # The snapshot is restored, but the previous version does not work either.
HEALTH_MARGIN_S = 15  # A host needs this time to start its checks and to report them.


class Options(msgspec.Struct, frozen=True, kw_only=True):
    with_volumes: bool = True
    discard_data: bool = False  # Whether the update may erase VOLUME paths that have no volume or share.
    roll_back: bool = False
    watch_s: int = oci.WATCH_S
    healthy: bool = False  # Whether the container must also pass its health check.


class UpdateState(Progress, kw_only=True):
    server_id: str
    image_id: str
    options: Options
    roles: list[str]  # The workflow acts with the roles of the request, and not as an administrator.
    pull: str = ""  # This is the ID of the operation that imports the image.
    snapshot_id: str = ""
    snapshot_name: str = ""
    outcome: str = UNCHANGED
    problem: str = ""  # If it is set, the workflow fails with this message after it has cleaned up.
    deadline: float | None = None  # The watch ends at this time of the steady clock.
    log_hash: str = ""  # The console log itself may contain secrets.
    exits: int = 0
    health: str = ""  # This is the last state of the health check that the host has reported.
    is_rollback: bool = False  # The workflow only restores the snapshot of an earlier update that has failed.


def check_server(server: InstanceRow, context: RequestContext, options: Options) -> None:
    """Raise ApiError if the server cannot be updated now. Call this inside a transaction."""
    for task in (REBUILD, create_snapshot.CREATE):
        preconditions.check("update", task.allowed, server, context)
    if not options.discard_data and (paths := applications.unmounted_volumes(server)):
        raise Conflict(
            f"An update of {server.name} would erase the data in {', '.join(paths)}, where it has no volume or share. "
            "Move the data to a volume, or confirm its loss (discard_data)."
        )
    if options.roll_back and options.with_volumes:
        in_place.check_neighbors(server, context, sharing.writable_volumes(server.uuid))
    if options.healthy and server.vm_state != VmState.ACTIVE:
        raise Conflict(
            f"healthy: {server.name} is not running, so no health check can verify its update. Start it first."
        )


def check_image(server: InstanceRow, image_properties: dict[str, str], options: Options) -> None:
    """Raise Conflict if a health check is to decide the update, and the server would have none with this image."""
    if options.healthy and oci.is_oci(image_properties) and not _health_check(server, image_properties):
        raise Conflict(
            f"healthy: {server.name} would have no health check in use with the new image. Leave out this "
            "option, or turn on a check first (see `nova0 set --help`)."
        )


def _health_check(server: InstanceRow, image_properties: dict[str, str]) -> oci.HealthCheck | None:
    try:
        return oci.health_check(image_properties, server.user_data, by_default=server.spec.checks_health)
    except ValueError as error:
        raise BadRequest(f"The health check cannot be read: {error}.") from None


def _health_limit_s(check: oci.HealthCheck) -> int:
    """Return the time within which a container becomes either healthy or unhealthy under this check."""
    total = check.start_period + (check.retries + 1) * (check.interval + check.timeout)
    return min(math.ceil(total / 1e9) + HEALTH_MARGIN_S, oci.MAX_WATCH_S)


class UpdateApplication(Workflow[UpdateState]):
    """Each change of the server is an ordinary server operation. A step finds its operation again by the request ID."""

    kind = "update-application"
    admin_only = False
    steps = ("await_image", "take_snapshot", "rebuild", "watch", "restore", "watch_previous", "prune", "finish")
    undo = {"await_image": "cancel_pull"}

    def await_image(self) -> Done | RetryAfter:
        state = self.state
        if state.is_rollback:
            return Done(next="restore", no_return=True)
        if state.pull:
            pull = self.context.store.read(lambda: OperationRow.known("uuid", state.pull))
            if pull.state in UNFINISHED:
                return RetryAfter(seconds=WATCH_INTERVAL_S)
            if pull.state != "done":
                raise Failed(pull.error or "the download was cancelled")
        if self.context.store.read(self._is_current):
            state.outcome = CURRENT
            return Done(next="finish", commit=lambda: catalogue.delete(state.image_id) if state.pull else None)
        state.stage, state.snapshot_name = "taking a snapshot", time.strftime(_SNAPSHOT_FORMAT, time.gmtime())
        existing = self.context.store.read(lambda: server_snapshots.of_server(state.server_id))
        if any(one.name == state.snapshot_name for one in existing):  # The last update was within this second.
            return RetryAfter(seconds=WATCH_INTERVAL_S)
        return Done(no_return=True)

    def cancel_pull(self) -> Done:
        def commit() -> None:
            with suppress(Conflict):  # The pull has already ended.
                cancellation.cancel(self.state.pull, "the update was cancelled")

        return Done(commit=commit if self.state.pull else None)

    def take_snapshot(self) -> Done | RetryAfter:
        state, kind = self.state, create_snapshot.CreateSnapshot
        body = {"name": state.snapshot_name, "volumes": state.options.with_volumes}
        if (operation := self._run(kind.kind, create_snapshot.CREATE, body)) is None:
            return RetryAfter(seconds=POLL_INTERVAL_S)
        if operation.state != "done":
            raise Failed(operation.error or operation.state)
        state.stage, state.snapshot_id = "starting the new version", kind.state_of(operation).snapshot_id
        return Done()

    def rebuild(self) -> Done | RetryAfter:
        state, body = self.state, RebuildOptions(image_id=self.state.image_id)
        try:
            operation = self._run(Rebuild.kind, REBUILD, body, {"is_update": True}, check=self._check_server)
        except ApiError as error:
            state.problem = f"{state.label} was not updated: {error.message}"
            return Done(next="prune")
        if operation is None:
            return RetryAfter(seconds=POLL_INTERVAL_S)
        if operation.state == "done":
            state.stage, state.outcome = "watching the new version", UPDATED
            return Done(next="watch" if Rebuild.state_of(operation).should_run else "prune")
        if operation.past_return:
            return self._crashed(f"did not start ({operation.error})")
        state.problem = f"{state.label} was not updated: {operation.error}"
        return Done(next="prune")

    def watch(self) -> Done | RetryAfter:
        state = self.state
        if (verdict := self._verdict(Rebuild.kind)) is None:
            return RetryAfter(seconds=WATCH_INTERVAL_S)
        if verdict == _INTERRUPTED:
            state.problem = f"{state.label} was updated, but another request stopped it before it was verified"
            return Done(next="finish")
        return self._crashed(verdict) if verdict else Done(next="prune")

    def restore(self) -> Done | RetryAfter:
        state, kind = self.state, restore_snapshot.RestoreSnapshot.kind
        body = {"id": state.snapshot_id, "volumes": True, "start": True}
        if (operation := self._run(kind, restore_snapshot.RESTORE, body)) is None:
            return RetryAfter(seconds=POLL_INTERVAL_S)
        if operation.state != "done":
            raise Failed(operation.error or operation.state)
        state.stage, state.deadline, state.waited_s = "watching the previous version", None, 0.0
        return Done()

    def watch_previous(self) -> Done | RetryAfter:
        state = self.state
        if (verdict := self._verdict(restore_snapshot.RestoreSnapshot.kind)) is None:
            return RetryAfter(seconds=WATCH_INTERVAL_S)
        if verdict:
            state.outcome = ROLLBACK_FAILED
            state.problem += f". The snapshot {state.snapshot_name} was restored, but the previous version {verdict}"
            return Done(next="finish")
        state.outcome = ROLLED_BACK
        if state.is_rollback:
            state.problem = ""
            return Done(next="finish")
        state.problem += ", so the previous version runs again"
        state.problem += ", although its health check fails" if state.health == oci.UNHEALTHY else ""
        return Done()

    def prune(self) -> Done | RetryAfter:
        """Delete what is no longer needed. A snapshot or an image that cannot be deleted remains."""
        state, kind = self.state, delete_snapshot.DeleteSnapshot.kind
        state.stage = "cleaning up"
        if self.context.store.read(self._server).task_state is not None:
            return RetryAfter(seconds=POLL_INTERVAL_S)
        for snapshot in self.context.store.read(self._obsolete_snapshots):
            try:
                operation = self._run(kind, delete_snapshot.DELETE, snapshot.id, key=snapshot.id)
            except ApiError as error:
                self._report("snapshot", snapshot.id, snapshot.name, "kept", error.message)
                continue
            if operation is None:
                if snapshot.id != state.snapshot_id:
                    self._report("snapshot", snapshot.id, snapshot.name, "deleted")
                return RetryAfter(seconds=POLL_INTERVAL_S)
            self._report("snapshot", snapshot.id, snapshot.name, "kept", self._redacted(operation.error or ""))
        for image in self.context.store.read(self._obsolete_images) if state.outcome == UPDATED else ():
            with suppress(ApiError):
                images.delete(self._caller, image.id)
                self._report("image", image.id, f"{image.name} ({oci.short_digest(image.properties)})", "deleted")
        return Done()

    def finish(self) -> Done:
        self._report_outcome()
        if self.state.problem:
            raise Failed(self.state.problem)
        return Done()

    def failure(self, error: Exception) -> str:
        state, reason = self.state, super().failure(error)
        if self.step == "watch_previous":
            state.outcome = ROLLBACK_FAILED
        if self.step != "finish":
            self._report_outcome()
            if self.step == "watch_previous":
                reason = f"{state.problem}. The snapshot was restored, but the result could not be verified: {reason}"
            elif state.outcome == CRASHED:
                reason = f"{state.problem}, and the rollback failed: {reason}"
            elif state.outcome == UPDATED:
                reason = f"{state.label} was updated, but the update could not be completed: {reason}"
            else:
                reason = f"{state.problem or f'{state.label} was not updated'}: {reason}"
        if state.outcome in (CRASHED, ROLLED_BACK, ROLLBACK_FAILED):
            if shares := self._writable_shares():
                reason = f"{reason.rstrip('.')}. A rollback does not undo what the new version wrote to {shares}"
            if names := ", ".join(self.context.store.read(self._neighbors)):
                reason = (
                    f"{reason.rstrip('.')}. A rollback also restores a volume of {names}, and restarts those that run"
                )
        return self._redacted(reason)

    @property
    def _caller(self) -> Caller:
        assert self.context.services is not None
        return Caller(context=self._requester(""), services=self.context.services)

    def _requester(self, key: str) -> RequestContext:
        row, roles = self.row, frozenset(self.state.roles)
        request_id = f"req-{uuid.uuid5(uuid.UUID(row.uuid), key)}"
        return RequestContext(request_id=request_id, user_id=row.user_id, project_id=row.project_id, roles=roles)

    def _server(self) -> InstanceRow:
        return instances.get(self.state.server_id, self._requester(""))

    def _operation(self, key: str) -> OperationRow | None:
        found = OperationRow.where(
            "subject = ? AND request_id = ? ORDER BY id", self.state.server_id, self._requester(key).request_id
        )
        return found[0] if found else None

    def _run(
        self,
        kind: str,
        task: Task,
        body: Any,
        data: dict[str, Any] | None = None,
        *,
        key: str = "",
        check: Callable[[], None] = lambda: None,
    ) -> OperationRow | None:
        """Begin a server operation once the server is idle, and return it when it has ended. Raise ApiError."""

        def begin() -> None:
            if self._server().task_state is None:
                check()
                server_actions.begin_task(kind, task, self.state.server_id, self._requester(kind + key), body, data)

        if (operation := self.context.store.read(lambda: self._operation(kind + key))) is None:
            self.write(begin)
        return operation if operation and operation.state not in UNFINISHED else None

    def _check_server(self) -> None:
        check_server(self._server(), self._requester(""), self.state.options)

    def _is_current(self) -> bool:
        """Return whether the server already runs the image. Raise ApiError if it cannot be rebuilt with the image."""
        server, context = self._server(), self._requester("")
        image = boot_image.ref(self.state.image_id, context)
        if not oci.is_oci(image.properties):
            raise BadRequest(f"{image.name} is not an OCI image. Use a rebuild.")
        current_id = server.spec.image_properties.get("image_id") if server.spec.root_volume else server.image_id
        if image.id == current_id or oci.is_same_version(server.spec.image_properties, image.properties):
            return True
        Rebuild.accept(server, context, RebuildOptions(image_id=image.id))
        check_image(server, image.properties, self.state.options)
        return False

    def _verdict(self, since: str) -> str | None:
        """Judge the program that the operation of the kind `since` has started.

        Return None while it is too early, "" for success, or else a predicate that says what went wrong.
        """
        state, now = self.state, self.context.store.clock.now()
        try:
            has_exited = self._has_exited()  # Under a restart policy, the server's state does not show an exit.
        except (console.HostDoesNotAnswer, MeshError):
            state.waited_s += WATCH_INTERVAL_S
            if state.waited_s > oci.WATCH_S:
                raise
            return None
        server = self.context.store.read(self._server)
        if self.context.store.read(lambda: self._was_stopped(since)):
            return _INTERRUPTED
        if has_exited or server.vm_state in (VmState.STOPPED, VmState.ERROR):
            return "did not stay up"
        if state.deadline is None:
            state.deadline = now + state.options.watch_s
        # The previous version may have no check, and then it only has to stay up.
        check = _health_check(server, server.spec.image_properties) if state.options.healthy else None
        if check is None or state.health == oci.HEALTHY:
            return None if now < state.deadline else ""
        if state.health == oci.UNHEALTHY:
            return "is unhealthy"
        limit_s = max(_health_limit_s(check) if state.health else HEALTH_MARGIN_S, state.options.watch_s)
        if now < state.deadline - state.options.watch_s + limit_s:
            return None
        if not state.health:
            return "could not be verified, because its host reports no health check and may need an upgrade"
        return f"did not become healthy within {limit_s} s"

    def _has_exited(self) -> bool:
        """Return whether the program has exited, and note its health. A host of release 0.4.0 has only a log."""
        state, services, host = self.state, self._caller.services, self.context.store.read(self._server).host
        state.health = ""
        if host and (reported := services.guests.exits(host, state.server_id)):
            state.health = reported.health
            return reported.last_status is not None
        log = console.output(services, state.server_id, self._caller.context, None)
        log_hash, exits = hashlib.sha256(log.encode()).hexdigest(), log.count(oci.EXIT_NOTE)
        # The count can stay the same, because only the end of a long log is returned.
        is_waiting_to_restart = log_hash != state.log_hash and oci.EXIT_NOTE in log.rstrip().rpartition("\n")[2]
        has_exited = state.deadline is not None and (exits > state.exits or is_waiting_to_restart)
        state.log_hash, state.exits = log_hash, exits
        return has_exited

    def _writable_shares(self) -> str:
        """Name the shares in which the program can change files, or return "" if it has none."""
        server = self.context.store.read(lambda: InstanceRow.one("uuid", self.state.server_id))
        shares = [one for one in (server.spec.shares if server else ()) if one.kind in MOUNTED_KINDS]
        names = [f"{one.name} ({one.path})" for one in shares if not one.read_only]
        return f"the share{'s' * (len(names) > 1)} {', '.join(names)}" if names else ""

    def _neighbors(self) -> list[str]:
        """Return the names of the other containers that use a volume of the update's snapshot."""
        id = self.state.server_id
        volumes = sharing.writable_volumes(id) if self.state.options.with_volumes else []
        return sorted({one.name for volume in volumes for one in sharing.neighbors(id, volume)})

    def _was_stopped(self, since: str) -> bool:
        started = self._operation(since)
        later = OperationRow.where("subject = ? AND id > ?", self.state.server_id, started.id) if started else []
        return any(one.kind in _STOPPING for one in later)

    def _crashed(self, what: str) -> Done:
        state = self.state
        state.outcome, state.problem = CRASHED, f"The new version of {state.label} {what}"
        state.stage = "rolling back" if state.options.roll_back else state.stage
        return Done(next="restore" if state.options.roll_back else "finish")

    def _obsolete_snapshots(self) -> list[server_snapshots.ServerSnapshotRow]:
        """Return the oldest snapshots of updates, or this update's snapshot if the server is as it was before."""
        existing = server_snapshots.of_server(self.state.server_id)
        if self.state.outcome != UPDATED:
            return [one for one in existing if one.id == self.state.snapshot_id]
        return [one for one in existing if _SNAPSHOT_NAME.fullmatch(one.name)][:-KEPT_SNAPSHOTS]

    def _obsolete_images(self) -> list[ImageRow]:
        """Return the project's earlier pulls of the tag that are not shared, and that no server or snapshot uses."""
        new, project_id = ImageRow.known("id", self.state.image_id), self.row.project_id
        servers = InstanceRow.where("project_id = ? AND deleted_at IS NULL", project_id, names=("uuid", "image_id"))
        snapshots = [one for server in servers for one in server_snapshots.of_server(server.uuid)]
        used = {one.image_id for one in servers} | {one.contents.image.id for one in snapshots if one.contents.image}
        return [
            one
            for one in applications.pulled_images(project_id, new.properties.get(oci.SOURCE_PROPERTY, ""))
            if one.created_at < new.created_at
            and one.id not in used
            and one.visibility in ("private", "shared")
            and not ImageMemberRow.where("image_id = ?", one.id)
        ]

    def _report_outcome(self) -> None:
        state = self.state
        if state.outcome in (UPDATED, ROLLED_BACK) and state.health == oci.UNHEALTHY:
            self._report("health_check", "health_check", state.label, oci.UNHEALTHY)
        if state.outcome in (UPDATED, CRASHED):
            self._report("snapshot", state.snapshot_id, state.snapshot_name, "created")
            self._report("image", state.image_id, "", "installed")
        self._report("server", state.server_id, state.label, state.outcome)

    def _report(self, kind: str, id: str, name: str, outcome: str, error: str = "") -> None:
        result = Result(kind=kind, id=id, name=name, outcome=outcome, error=error)
        self.state.results = [*(one for one in self.state.results if one.id != id), result]

    def _redacted(self, text: str) -> str:
        """Remove the names of hosts, because all members of the project can read the operation."""
        return privacy.redact(text, self.context.store.read(privacy.machine_names))
