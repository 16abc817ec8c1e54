"""Declares the notes service."""

from nova0.controller.specs.model import (
    Api,
    Catalog,
    Cells,
    Check,
    Data,
    Events,
    Every,
    Mount,
    Omitted,
    Owned,
    Quota,
    ServiceSpec,
)
from nova0.objects import state_files

DIRECTORY = state_files.service_directory("notes")
SPEC = ServiceSpec(
    name="notes",
    layer=100,
    loaded_for=("note",),
    apis=(Api("notes", (Mount("/notes/v1", ("notes.api.v1",)),), port=9999),),
    catalog=(Catalog("notes", "notes", "/notes/v1"),),
    tables=("notes.tables",),
    owned=(Owned("notes", "note", "notes.service:delete", quota="notes", title="title"),),
    quotas=(Quota("notes", 10, "Maximum notes per project."),),
    data=(Data(DIRECTORY, "notes.files:NoteIndex", "note"),),
    omitted=(Omitted("note", "note"),),
    periodic=(Every(3600, "notes.files:sweep"),),
    checks=(Check("notes", "notes.files:check_mode"),),
    events=(Events("notes"),),
    agent="notes.agent:NotesAgent",
    cells=Cells.PER_SITE,
    plain="note",
    without_login={},
)
