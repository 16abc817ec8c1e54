"""Answers and notifies the hosts."""

from __future__ import annotations

from nova0.rpcapi.notes import NotesControllerAPI, NotesHostAPI

from nova0.controller.conductor.service_agent import ServiceAgent


class NotesAgent(ServiceAgent, NotesControllerAPI):
    def announce(self, detail: str) -> None:
        self.bus.stub(NotesHostAPI).notes_changed()

    def note_ids(self) -> list[str]:
        if not self.is_used():
            return []
        from nova0.controller.notes.tables import NoteRow

        return self.store.read(lambda: [row.id for row in NoteRow.where("TRUE ORDER BY id")])
