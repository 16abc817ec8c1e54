"""Starts and reports the workflows that restore copies from a backup. Refusals raise RecoveryRefused."""

from __future__ import annotations

import shutil
from pathlib import Path

from nova0.controller.compute.operations.recover import Recover
from nova0.controller.compute.operations.restore_backup import RestoreBackup
from nova0.controller.conductor.operation import OperationContext
from nova0.controller.context import RequestContext
from nova0.controller.data_files import staging
from nova0.controller.db.base_table import new_id
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.operation_tables import UNFINISHED, OperationRow
from nova0.controller.db.store import Store
from nova0.controller.errors import ApiError, Conflict
from nova0.controller.quota import check as quota
from nova0.controller.recovery import copy_rows, volume_rows
from nova0.controller.recovery.operations.boot_test import BootTest, BootTestState
from nova0.controller.recovery.operations.restore_copy import RestoreCopy, RestoreCopyState, admin_context, discard
from nova0.controller.recovery.signs_of_life import Expectation
from nova0.controller.volume import quotas as volume_quotas
from nova0.controller.volume import types, work
from nova0.controller.volume.operations import substitute_types
from nova0.controller.volume.operations.recover import RecoverVolume
from nova0.controller.volume.tables import VolumeRow
from nova0.objects.backup_copy import TEST_PROJECT, CopyOrder, CopyStatus, Outcome
from nova0.objects.errors import RecoveryRefused
from nova0.system import atomic_file
from nova0.system.threads import offload

_READ_STAGED_FILES = (Recover.kind, RecoverVolume.kind, RestoreBackup.kind, RestoreCopy.kind, BootTest.kind)


def check(context: OperationContext, order: CopyOrder) -> None:
    """Refuse an order for the reasons that are known before its disks are staged."""
    try:
        context.store.read(lambda: _check(order))
    except ApiError as error:
        raise RecoveryRefused(error.message) from error


def begin(context: OperationContext, order: CopyOrder) -> tuple[str, list[str]]:
    """Start to restore a copy from its staged files. Return the workflow's ID, and what the copy does not get."""
    try:
        return context.store.write(lambda: _begin(order, context.liveness.is_alive))
    except ApiError as error:
        raise RecoveryRefused(error.message) from error


def status(context: OperationContext, workflow_id: str) -> CopyStatus:
    """Return the progress of a copy or a boot test."""
    row = context.store.read(lambda: OperationRow.known("uuid", workflow_id))
    is_finished = row.state not in UNFINISHED
    outcome: Outcome | None = None
    if row.kind == BootTest.kind and is_finished:
        outcome = BootTest.state_of(row).outcome or Outcome("not tested", row.error or "the test was interrupted")
    return CopyStatus(
        stage=RestoreCopy.state_of(row).stage,
        needs_files=not is_finished and row.step in (None, "await_volumes", "await_server"),
        finished=is_finished,
        error=row.error or "",
        outcome=outcome,
    )


def sweep(store: Store, state_dir: Path) -> None:
    """Delete the test copies whose removal has failed, and the staged files of a process that was killed."""

    def abandoned() -> tuple[list[str], list[str]]:
        if _is_running(BootTest.kind):
            return [], []
        servers = InstanceRow.where("project_id = ? AND deleted_at IS NULL", TEST_PROJECT, names=("uuid",))
        volumes = VolumeRow.where("project_id = ?", TEST_PROJECT, names=("id",))
        return [row.uuid for row in servers], [row.id for row in volumes]

    if any(store.read(abandoned)):
        store.write(lambda: discard(*abandoned()))
    if staging.directory(state_dir).exists():
        with atomic_file.locked(staging.lock_path(state_dir)) as held:
            if held and not store.read(lambda: any(map(_is_running, _READ_STAGED_FILES))):
                offload(shutil.rmtree, staging.directory(state_dir), ignore_errors=True)


def _is_running(kind: str) -> bool:
    return bool(OperationRow.where(f"state IN {UNFINISHED} AND kind = ? LIMIT 1", kind, names=("id",)))


def _project_of(order: CopyOrder) -> str:
    if order.is_test:
        return TEST_PROJECT
    if order.server:
        return order.server.saved.instance.project_id
    return next(iter(order.volumes.values())).label.project_id


def _check(order: CopyOrder) -> None:
    if order.is_test:
        return
    project_id = _project_of(order)
    volume_rows.require_project(project_id)
    if order.server:
        instance = order.server.saved.instance
        if InstanceRow.where("project_id = ? AND name = ? AND deleted_at IS NULL", project_id, order.name):
            raise Conflict(f"The project already has a server named {order.name}. Choose another name.")
        flavor = instance.flavor
        quota.more(project_id, instance.user_id, {"instances": 1, "cores": flavor.vcpus, "ram": flavor.memory_mb})
    elif VolumeRow.where("project_id = ? AND name = ?", project_id, order.name):
        raise Conflict(f"The project already has a volume named {order.name}. Choose another name.")
    for id in order.volumes:
        _check_volume_quota(order, id)


def _check_volume_quota(order: CopyOrder, id: str) -> None:
    saved = order.volumes[id]
    volume_quotas.check(saved.label.project_id, volume_rows.type_for(saved), volumes=1, gigabytes=saved.volume.size_gb)


def _begin(order: CopyOrder, is_alive: substitute_types.IsAlive) -> tuple[str, list[str]]:
    _check(order)
    # The workflow has no user, so that only administrators see it and the host names in its errors.
    caller = RequestContext(request_id=f"req-{new_id()}", user_id="", project_id=_project_of(order))
    lost_types = []
    for id in order.volumes:
        if not order.is_test:
            _check_volume_quota(order, id)  # The volumes that were created before this one now count.
        row = copy_rows.create_volume(order, id)
        if substitute_types.is_needed(row, is_alive):
            lost_types.append(
                f"the type {types.of(row.type_id).name} of volume {row.name} (no available pool supports it)"
            )
        work.begin(RecoverVolume.kind, row, admin_context(row, caller.request_id), copy=new_id())
    state = RestoreCopyState(label=order.name, stage="restoring the volumes", volume_ids=list(order.volumes))
    if (server := order.server) is None:
        return RestoreCopy.record(caller, f"restore:{state.volume_ids[0]}", state).uuid, lost_types
    left_out, subject = copy_rows.create_server(order, server), f"restore:{server.new_id}"
    if order.test_timeout_s is not None:
        test = BootTestState(
            label=server.saved.instance.name,
            stage=state.stage,
            server_id=server.new_id,
            disk_format=server.disk_format,
            volume_ids=state.volume_ids,
            expected=Expectation.of(server.saved, order.test_timeout_s),
        )
        return BootTest.record(caller, subject, test).uuid, []
    state.server_id, state.disk_format = server.new_id, server.disk_format
    transient = server.saved.delete_on_termination
    state.lasting_volume_ids = [id for id, one in order.volumes.items() if one.label.id not in transient]
    return RestoreCopy.record(caller, subject, state).uuid, list(dict.fromkeys(left_out + lost_types))
