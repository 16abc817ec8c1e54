"""Tables of what lies around volumes: types, QoS specs, transfers, messages, and pools that take no new volumes."""

from __future__ import annotations

from peewee import BooleanField, CharField, FloatField, TextField

from nova0.controller.db.base_table import JsonField, Table, new_id, now


class VolumeTypeRow(Table):
    """`__DEFAULT__` has a row only once it was changed: read types through `types`."""

    id = CharField(primary_key=True, default=new_id)
    name = CharField(unique=True)
    description = CharField(null=True)
    is_public = BooleanField(default=True)
    extra_specs = JsonField(default=dict)
    projects = JsonField(default=list)  # that may use it though it is not public
    qos_id = CharField(null=True)
    created_at = FloatField(default=now)
    encryption = JsonField(null=True)  # as the API shows it; None: its volumes are not encrypted

    class Meta:
        table_name = "volume_type"


class VolumeDefaultTypeRow(Table):
    project_id = CharField(primary_key=True)
    type_id = CharField()

    class Meta:
        table_name = "volume_default_type"


class VolumeQosRow(Table):
    id = CharField(primary_key=True, default=new_id)
    name = CharField(unique=True)
    consumer = CharField()  # front-end, back-end, both
    specs = JsonField(default=dict)
    created_at = FloatField(default=now)

    class Meta:
        table_name = "volume_qos"
        indexes = ((("created_at", "id"), False),)


class VolumeTransferRow(Table):
    """An offer of a volume to whoever knows the key. `project_id`: whose the volume is."""

    id = CharField(primary_key=True, default=new_id)
    volume_id = CharField(unique=True)
    project_id = CharField()
    name = CharField(null=True)
    key_hash = CharField()
    no_snapshots = BooleanField(default=False)
    created_at = FloatField(default=now)

    class Meta:
        table_name = "volume_transfer"
        indexes = ((("created_at", "id"), False), (("project_id", "created_at", "id"), False))


class VolumeMessageRow(Table):
    id = CharField(primary_key=True, default=new_id)
    project_id = CharField(index=True)
    resource_type = CharField()
    resource_id = CharField()
    action = CharField()
    text = TextField()
    request_id = CharField(null=True)
    created_at = FloatField(default=now, index=True)

    class Meta:
        table_name = "volume_message"


class VolumeServiceRow(Table):
    """A pool that takes no new volumes."""

    name = CharField(primary_key=True)  # HOST@BACKEND
    disabled_reason = CharField(null=True)

    class Meta:
        table_name = "volume_service"
