"""The rows of the activity log."""

from __future__ import annotations

from peewee import AutoField, BooleanField, CharField, FloatField, TextField

from nova0.controller.db.base_table import Table, now

USER, ADMINISTRATOR, LOCAL, SYSTEM = "user", "administrator", "local", "system"
RUNNING, DONE, FAILED, CANCELLED, FORWARDED = "running", "done", "failed", "cancelled", "forwarded"


class ActivityRow(Table):
    """One record. It has copies of all names, because it outlives its user and its subject."""

    id = AutoField()
    started_at = FloatField(default=now)
    finished_at = FloatField(null=True)
    actor_kind = CharField(default=SYSTEM)
    actor = CharField(default="")  # This is the name of a user of the cloud, or of a machine's account.
    user_id = CharField(default="")
    project_id = CharField(default="")  # It is empty if the record concerns no project.
    is_private = BooleanField(default=False)  # Only administrators see the record, although it has a project.
    action = CharField()
    cause = CharField(default="")  # This names the periodic task or the larger operation that the record belongs to.
    subject_kind = CharField(default="")
    subject_id = CharField(default="")
    subject = CharField(default="")
    result = CharField(default=DONE)
    detail = TextField(default="")
    request = CharField(default="")  # This is the method and the path, without the query.
    request_id = CharField(default="")
    operation_id = CharField(null=True, index=True)  # The end of this operation or backup job supplies the result.

    class Meta:
        table_name = "activity"


ActivityRow.add_index(ActivityRow.project_id, ActivityRow.id)
ActivityRow.add_index(ActivityRow.subject_id, ActivityRow.id)
