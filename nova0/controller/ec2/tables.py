"""The table for everything that EC2 knows and the other services do not."""

from __future__ import annotations

from peewee import CharField, CompositeKey, FloatField

from nova0.controller.db.base_table import JsonField, Table, now


class RecordRow(Table):
    """A resource that exists only in EC2, or the EC2 attributes and tags of another resource.

    `kind` is the prefix of `id`, such as `vpc`. DESIGN.md lists the keys of `data`.
    """

    project_id = CharField()
    id = CharField()
    kind = CharField()
    data = JsonField(default=dict)
    tags = JsonField(default=dict)
    created_at = FloatField(default=now)

    class Meta:
        table_name = "ec2_record"
        primary_key = CompositeKey("project_id", "id")
        indexes = ((("project_id", "kind"), False),)
