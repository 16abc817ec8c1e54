"""The plans for the whole cloud, their jobs, and an index of the contents of their repositories."""

from __future__ import annotations

from peewee import AutoField, BooleanField, CharField, FloatField, IntegerField, TextField

from nova0.controller.db.base_table import JsonField, StructField, Table, new_id, now
from nova0.controller.db.changes.publication import TO_ADMINS, Publication
from nova0.objects.backup_plan import Report, Restore, Settings

_PUBLISHES = (Publication("backup_plans", TO_ADMINS),)


class PlanRow(Table):
    id = CharField(primary_key=True, default=new_id)
    destination = TextField()
    repository_id = CharField()
    is_encrypted = BooleanField()
    sealed_access = TextField()  # This is an `Access`, sealed with the credential key.
    warning = TextField(default="")  # It says what the destination shares with the controller.
    settings = StructField(Settings)
    is_paused = BooleanField(default=False)
    counted_from = FloatField(default=now)  # The next backup is due at the first scheduled time after this one.
    succeeded_at = FloatField(default=0.0)
    created_at = FloatField(default=now)
    other_repositories = JsonField(default=list)  # These further disks take turns at the destination.
    destination_warnings = JsonField(default=list)  # They apply until the first backup has checked the destination.

    publishes = _PUBLISHES

    class Meta:
        table_name = "cloud_backup_plan"


class JobRow(Table):
    id = AutoField()  # It orders the jobs, whatever the clock says.
    uuid = CharField(unique=True, default=new_id)
    plan_id = CharField(index=True)
    kind = CharField()
    cause = CharField()  # It is "schedule", "retry", "request", "sample", or "joined" if a request waits for a due job.
    restore = StructField(Restore, null=True)
    state = CharField(default="queued")  # It becomes "running", and then "done" or "failed".
    stage = TextField(default="")
    interruptions = IntegerField(default=0)
    report = StructField(Report, default=Report)
    started_at = FloatField(default=now)
    finished_at = FloatField(null=True)
    finished_steady = FloatField(default=0.0)  # This is the same instant on the store's steady clock.

    publishes = _PUBLISHES

    class Meta:
        table_name = "backup_job"


class PointRow(Table):
    id = CharField(primary_key=True, default=new_id)
    plan_id = CharField(index=True)
    backup = CharField()
    made_at = FloatField()
    server_id = CharField(index=True)  # For the other kinds, this is the ID of the volume or the share.
    name = TextField()
    devices = JsonField(default=list)
    test_result = CharField(default="not tested")
    test_detail = TextField(default="")
    tested_at = FloatField(null=True)
    kind = CharField(default="server")
    project_id = CharField(null=True)  # The owner at the time of the backup. The next job fills it in for older rows.
    repository_id = CharField(default="")
    is_protected = BooleanField(default=False)
    volume_ids = JsonField(default=list)

    publishes = _PUBLISHES

    class Meta:
        table_name = "restore_point"
