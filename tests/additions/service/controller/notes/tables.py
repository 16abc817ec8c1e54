"""The table of the notes service."""

from peewee import CharField, FloatField

from nova0.controller.db.base_table import Table, now
from nova0.controller.db.changes.publication import Publication


class NoteRow(Table):
    id = CharField(primary_key=True)  # This is also the name of the file that has the text.
    project_id = CharField(index=True)
    title = CharField()
    created_at = FloatField(default=now)

    publishes = (Publication("notes", id="id"),)

    class Meta:
        table_name = "note"
