"""The tables of cells. The servers in cells are rows of `instance`."""

from __future__ import annotations

import msgspec
from peewee import BooleanField, CharField, CompositeKey, FloatField, IntegerField, TextField

from nova0.controller.db.base_table import JsonField, Table, now
from nova0.controller.db.changes.publication import TO_EVERYONE, Publication
from nova0.objects.cell import Site


class CellRow(Table):
    """A cell directly below this cloud."""

    name = CharField(primary_key=True)
    cloud_id = CharField(unique=True)
    url = CharField()
    tls_name = CharField()  # The certificate must be for this host, which differs from that of `url` behind NAT.
    certificates = TextField()
    uses_system_trust = BooleanField(default=False)
    sealed_secret = TextField()
    is_enabled = BooleanField(default=True)
    weight_offset = FloatField(default=0.0)
    error = TextField(null=True)  # It says why the cell is unreachable, and is NULL while the link works.
    changed_at = FloatField(default=now)  # This is when the link last went up or down.
    reported_sites = JsonField(default=list)
    created_at = FloatField(default=now)

    publishes = (Publication("hosts", TO_EVERYONE),)

    class Meta:
        table_name = "cell"

    @classmethod
    def all(cls) -> list[CellRow]:
        return cls.where("TRUE ORDER BY name")

    @property
    def is_up(self) -> bool:
        return self.error is None

    @property
    def sites(self) -> list[Site]:
        """Return the cell and the cells below it, with paths as the cell reports them."""
        return msgspec.convert(self.reported_sites, list[Site])


class CellCopyRow(Table):
    """A project, security group or image that a cell may have a copy of."""

    cell = CharField()
    kind = CharField()
    id = CharField()
    project_id = CharField()
    version = TextField(default="")  # The cell has confirmed this version.

    class Meta:
        table_name = "cell_copy"
        primary_key = CompositeKey("cell", "kind", "id")


class ParentRequestRow(Table):
    """The parent's latest request to create or withdraw a server. It makes repeated and delayed requests harmless."""

    server_id = CharField(primary_key=True)
    generation = IntegerField()
    created_at = FloatField(default=now, index=True)

    class Meta:
        table_name = "parent_request"
