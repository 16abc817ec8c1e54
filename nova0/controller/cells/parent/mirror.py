"""Applies a cell's reports to this cloud's server rows. Call these functions inside a transaction.

A report is untrusted. It changes only a server that is in that cell, and adds one only to a project that was copied
to the cell. It applies only if its request began after the row last changed, because answers can overtake each other.
"""

from __future__ import annotations

import logging

import msgspec
from msgspec.structs import replace

from nova0.controller.cells import paths
from nova0.controller.cells.tables import CellCopyRow, CellRow
from nova0.controller.compute import remote_servers
from nova0.controller.conductor import instance_actions, signals
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.identity_tables import ProjectRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.errors import BadRequest
from nova0.controller.image import boot_image
from nova0.controller.servers import server_actions
from nova0.objects.cell import ServerReport
from nova0.objects.flavor import Flavor
from nova0.objects.image import ImageRef
from nova0.objects.server_spec import ServerSpec
from nova0.objects.states import TaskState, VmState

LOG = logging.getLogger(__name__)
MAX_SERVERS = 20_000  # A cell cannot add servers beyond this number.
MAX_REPORT_BYTES = 256 << 10
_IN_CELL = "cell = ? AND deleted_at IS NULL"


def signal_of(server_id: str) -> str:
    """Return the signal that wakes an operation when a cell reports on its server."""
    return f"cell report {server_id}"


def decode(data: bytes, server_id: str) -> ServerReport | None:
    """Return the report on a server, or None if it is invalid. This function needs no transaction."""
    try:
        report = msgspec.json.decode(data, type=ServerReport) if len(data) <= MAX_REPORT_BYTES else None
    except (msgspec.DecodeError, UnicodeDecodeError, RecursionError) as error:
        LOG.debug("ignoring an invalid report on server %s: %s", server_id, error)
        return None
    return report if report and report.id == server_id and report.vm_state != VmState.DELETED else None


def digests(cell: str) -> list[tuple[str, str]]:
    """Return the ID and the digest of each server that the cell has reported."""
    return DATABASE.rows(f"SELECT uuid, cell_digest FROM instance WHERE {_IN_CELL} AND cell_digest IS NOT NULL", [cell])  # noqa: S608


def apply_bucket(cell: str, bucket: str, reports: dict[str, ServerReport | None], asked_at: float) -> bool:
    """Make a bucket match the cell's complete list of it. Return False if some of the answer was too old to use."""
    results = [apply(cell, report, asked_at) for report in reports.values() if report]
    for row in InstanceRow.where(f"{_IN_CELL} AND uuid >= ? AND uuid < ?", cell, bucket, f"{bucket}~"):
        if row.uuid not in reports:
            results.append(apply_absence(cell, row, asked_at))
    return all(results)


def apply(cell: str, report: ServerReport, asked_at: float) -> bool:
    """Update or add a server. Return False if the report was too old to use."""
    row = InstanceRow.one("uuid", report.id)
    if row and (row.cell != cell or row.project_id != report.project_id):
        return True
    if row and asked_at <= (row.cell_updated_at or 0):
        return False
    if row is None or row.deleted_at is not None:
        if _may_add(cell, report):
            _add(cell, report)
    elif row.cell_digest != report.digest:
        running = {operation.kind for operation in server_actions.unfinished(row.uuid)}
        if row.cell_report or not running:  # Otherwise, the operation is creating or withdrawing the server.
            is_retried = "cell_boot" in running and report.vm_state == VmState.ERROR
            store(row, report, is_shown=not is_retried and running <= {"cell_boot"})
    return True


def apply_absence(cell: str, row: InstanceRow, asked_at: float) -> bool:
    """Delete a server that its cell no longer has. Return False if the answer was too old to use."""
    if row.cell != cell or row.deleted_at is not None or row.cell_report is None:
        return True
    if asked_at <= (row.cell_updated_at or 0):
        return False
    forget(row)
    return True


def forget(row: InstanceRow) -> None:
    """Delete a server in this cloud without deleting it in its cell. It stays shelved if this cloud has its disk."""
    remote_servers.clear_report(row.uuid)
    running = {operation.kind for operation in server_actions.unfinished(row.uuid)}
    if "delete" in running or ("cell_move" in running and row.shelved_image_id):  # A move fails and keeps the disk.
        signals.send(signal_of(row.uuid))
        return
    if row.shelved_image_id:  # A move has failed earlier, and could not withdraw the server at that time.
        remote_servers.return_to_shelf(row.uuid)
        return
    remote_servers.mark_deleting(row.uuid)
    data = {"task_state": TaskState.DELETING, "has_left_cell": True}
    instance_actions.begin("delete", row.uuid, server_actions.system_context(row), data, supersedes=True)


def store(row: InstanceRow, report: ServerReport, *, is_shown: bool) -> None:
    """Record a report. Without `is_shown`, the server keeps the state that an operation of this cloud gave it."""
    unreachable_site = report.unreachable_site and paths.join(row.cell_name, report.unreachable_site)
    remote_servers.save_report(row, report, unreachable_site)
    if is_shown:
        remote_servers.show_report(row, report, _reported_spec(row, report), paths.join(row.cell_name, report.site))
    signals.send(signal_of(row.uuid))


def _reported_spec(row: InstanceRow, report: ServerReport) -> ServerSpec:
    spec = replace(
        row.spec,
        flavor=_original(report.flavor),
        keypair=report.keypair,
        description=report.description,
        config_drive=report.config_drive,
        disk_config=report.disk_config,
        access_ip_v4=report.access_ip_v4,
        access_ip_v6=report.access_ip_v6,
    )
    if row.cell_report and row.cell_report.image_id != report.image_id:  # A moved server keeps its original image.
        spec = replace(spec, image=_image(row.project_id, report.image_id))
    return spec


def _may_add(cell: str, report: ServerReport) -> bool:
    is_linked = CellCopyRow.where("cell = ? AND kind = 'project' AND id = ?", cell, report.project_id)
    if not is_linked or not ProjectRow.one("id", report.project_id):
        return False
    return bool(DATABASE.rows(f"SELECT count(*) FROM instance WHERE {_IN_CELL}", [cell])[0][0] < MAX_SERVERS)  # noqa: S608


def _add(cell: str, report: ServerReport) -> None:
    image = _image(report.project_id, report.image_id)
    row = remote_servers.add(report, cell, image, is_reachable=CellRow.known("name", cell).is_up)
    store(row, report, is_shown=True)


def _original(flavor: Flavor) -> Flavor:
    prefix = paths.FLAVOR_PREFIX
    return replace(flavor, flavor_id=flavor.flavor_id.removeprefix(prefix), name=flavor.name.removeprefix(prefix))


def _image(project_id: str, image_id: str | None) -> ImageRef | None:
    """Return this cloud's image if the project may use it. Otherwise, return a placeholder that has no checksum."""
    if image_id is None:
        return None
    try:
        return boot_image.ref(image_id, RequestContext(request_id="", project_id=project_id))
    except BadRequest:
        return ImageRef(id=image_id, name="", size=0, sha512="", disk_format="raw")
