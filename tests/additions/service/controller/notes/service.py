"""Creates, reads and deletes notes."""

from __future__ import annotations

import secrets

from nova0.controller.notes import files
from nova0.controller.notes.spec import SPEC
from nova0.controller.notes.tables import NoteRow

from nova0.controller.caller import Caller, service_call
from nova0.controller.conductor.service_agent import notify_hosts
from nova0.controller.errors import Conflict, NotFound
from nova0.controller.quota import declared, enforcement, remedy


@service_call("notes POST /notes", needs="member", resource="note")
def create(caller: Caller, title: str, text: str) -> NoteRow:
    id, project_id = secrets.token_hex(16), caller.project_id

    def transaction() -> NoteRow:
        used = {"notes": NoteRow.select().where(NoteRow.project_id == project_id).count()}
        for excess in enforcement.exceeded(declared.limits_of(SPEC, project_id), {"notes": 1}, lambda: used):
            advice = remedy.for_project(project_id, [excess])
            raise Conflict(f"The quota of {excess.limit} notes is exceeded. {advice}", "OverQuota")
        notify_hosts("notes", "")
        return NoteRow.create(id=id, project_id=project_id, title=title)

    with files.written(caller.services.state_dir, id, text):
        return caller.store.write(transaction)


@service_call("notes GET /notes", needs="reader", resource="note")
def of_project(caller: Caller) -> list[NoteRow]:
    return caller.store.read(lambda: NoteRow.where("project_id = ? ORDER BY created_at", caller.project_id))


@service_call("notes GET /notes/{id}", needs="reader", resource="note")
def get(caller: Caller, id: str) -> tuple[NoteRow, str]:
    row = caller.store.read(lambda: _find(caller, id))
    return row, files.read(caller.services.state_dir, row.id)


@service_call("notes DELETE /notes/{id}", needs="member", resource="note")
def delete(caller: Caller, id: str) -> None:
    def transaction() -> None:
        _find(caller, id).delete_instance()
        notify_hosts("notes", "")

    caller.store.write(transaction)
    files.remove(caller.services.state_dir, id)


def _find(caller: Caller, id: str) -> NoteRow:
    row = NoteRow.one("id", id)
    if row is None or not caller.context.can_see(row.project_id):
        raise NotFound.of("Note", id)
    return row
