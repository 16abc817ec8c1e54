"""Tables of the DNS service.

A `name` is in lower case and ends with a dot, except those of TLDs and TSIG keys. `spelling` is the same name as the
client wrote it. It is empty if nova0 chose the name, or if release 0.3.0 stored the row.
"""

from __future__ import annotations

from peewee import CharField, FloatField, IntegerField, TextField

from nova0.controller.db.base_table import JsonField, Table, new_id, now
from nova0.controller.db.changes.publication import Publication
from nova0.objects.network.dns import ZoneReport

POOL_ID = "794ccc2c-d751-44fe-b57f-8894c9f5c842"  # Designate's default pool has this ID, and tools assume it.


class ZoneRow(Table):
    id = CharField(primary_key=True, default=new_id)
    project_id = CharField()
    name = CharField(unique=True)
    spelling = CharField(default="")
    email = CharField()
    ttl = IntegerField(default=3600)
    description = TextField(null=True)
    attributes = JsonField(default=dict)  # These are the user's own labels.
    serial = IntegerField(default=0)
    applied = IntegerField(default=0)  # The name servers answer with this serial.
    fault = TextField(default="")
    version = IntegerField(default=1)
    created_at = FloatField(default=now)
    updated_at = FloatField(null=True)
    reports = JsonField(default=dict)  # Each name server's host has reported a serial and an error.

    publishes = (Publication("dns", ignored_columns=("reports",)),)

    class Meta:
        table_name = "dns_zone"
        indexes = ((("created_at", "id"), False), (("project_id", "created_at", "id"), False))

    def report_of(self, host: str) -> ZoneReport:
        return ZoneReport(*self.reports.get(host, ()))

    def status_of(self, serial: int) -> str:
        """Return the status of the change that created a serial."""
        return "ACTIVE" if serial <= self.applied else "ERROR" if self.fault else "PENDING"


class RecordSetRow(Table):
    id = CharField(primary_key=True, default=new_id)
    zone_id = CharField()
    project_id = CharField(index=True)  # In a shared zone, it can differ from the zone's project.
    name = CharField()
    spelling = CharField(default="")
    type = CharField()
    ttl = IntegerField(null=True)  # The default is the zone's TTL.
    description = TextField(null=True)
    records = JsonField(default=list)  # These texts are stored as the user wrote them.
    wire = JsonField(default=list)  # The same records are in wire format and hexadecimal.
    count = IntegerField(default=0)
    size = IntegerField(default=0)
    source = CharField(default="")  # It names what manages the record set. It is empty if a user does.
    serial = IntegerField(default=0)  # The last change gave the zone this serial.
    version = IntegerField(default=0)
    created_at = FloatField(default=now)
    updated_at = FloatField(null=True)

    publishes = (Publication("dns"),)

    class Meta:
        table_name = "dns_recordset"
        indexes = (
            (("zone_id", "name", "type"), True),
            (("created_at", "id"), False),
            (("zone_id", "created_at", "id"), False),
        )


class ZoneShareRow(Table):
    id = CharField(primary_key=True, default=new_id)
    zone_id = CharField()
    project_id = CharField()
    target_project_id = CharField(index=True)
    created_at = FloatField(default=now)
    updated_at = FloatField(null=True)

    publishes = (Publication("dns"), Publication("dns", "target_project_id"))

    class Meta:
        table_name = "dns_share"
        indexes = ((("zone_id", "target_project_id"), True), (("zone_id", "created_at", "id"), False))


class ZoneTaskRow(Table):
    """The result of an import or an export."""

    id = CharField(primary_key=True, default=new_id)
    project_id = CharField(index=True)
    kind = CharField()
    zone_id = CharField(null=True)
    status = CharField(default="COMPLETE")
    message = TextField(null=True)
    created_at = FloatField(default=now)
    updated_at = FloatField(null=True)

    class Meta:
        table_name = "dns_task"
        indexes = ((("kind", "created_at", "id"), False),)


class TldRow(Table):
    id = CharField(primary_key=True, default=new_id)
    name = CharField(unique=True)
    spelling = CharField(default="")
    description = TextField(null=True)
    created_at = FloatField(default=now)
    updated_at = FloatField(null=True)

    class Meta:
        table_name = "dns_tld"


class TsigKeyRow(Table):
    """A key that permits transfers of one zone, or with the scope POOL of all zones."""

    id = CharField(primary_key=True, default=new_id)
    name = CharField(unique=True)
    spelling = CharField(default="")
    algorithm = CharField()
    secret = TextField()  # The base64 text is encrypted with the credential key.
    scope = CharField()
    resource_id = CharField()
    created_at = FloatField(default=now)
    updated_at = FloatField(null=True)

    class Meta:
        table_name = "dns_tsig_key"


def spelled(row: ZoneRow | RecordSetRow | TldRow | TsigKeyRow) -> str:
    """Return a row's name for an answer to a client."""
    return str(row.spelling or row.name)
