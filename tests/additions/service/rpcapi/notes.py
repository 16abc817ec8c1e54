"""The calls between the notes service and the hosts."""

from __future__ import annotations

from nova0.mesh.surface import CONTROLLER, HOST, NORMAL, Surface, call, cast
from nova0.objects.fields import PathPart


class NotesControllerAPI(Surface):
    topic = "conductor"
    served_by = CONTROLLER

    @call(timeout=NORMAL, allow=HOST, repeatable=True)
    def note_ids(self) -> list[PathPart]:  # type: ignore[empty-body]
        """Return the IDs of all notes."""


class NotesHostAPI(Surface):
    topic = "network"
    served_by = HOST

    @cast(allow=CONTROLLER)
    def notes_changed(self) -> None:
        """Notify the hosts to call `conductor.note_ids` again."""
