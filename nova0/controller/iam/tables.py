"""The table of IAM."""

from __future__ import annotations

from peewee import CharField, FloatField

from nova0.controller.db.base_table import JsonField, Table, now


class EntityRow(Table):
    """A role, a managed policy, an instance profile, or the association of a profile with a server.

    `folded` is the name in lowercase, because IAM ignores case. DESIGN.md lists the keys of `data`.
    """

    id = CharField(primary_key=True)
    project_id = CharField()
    kind = CharField()
    folded = CharField()
    name = CharField()
    data = JsonField(default=dict)
    created_at = FloatField(default=now)

    class Meta:
        table_name = "iam_entity"
        indexes = ((("project_id", "kind", "folded"), True),)
