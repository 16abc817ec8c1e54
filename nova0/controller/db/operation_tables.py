"""Durable work: an operation is a row that outlives every process, its steps are recorded when done."""

from __future__ import annotations

from typing import Any, Self

from peewee import AutoField, BooleanField, CharField, FloatField, IntegerField, TextField

from nova0.controller.db.activity import records
from nova0.controller.db.base_table import JsonField, Table, new_id, now

AT_WORK = ("running", "undoing")  # of these there is one for a subject: a rule of the store
UNDER_WAY = ("ready", *AT_WORK)  # what waits for a signal holds nothing, and others may work on its subject
UNFINISHED = ("waiting", *UNDER_WAY)


class OperationRow(Table):
    """One piece of work on one subject. `fence` grows each time a conductor takes it up; every write of
    a step compares it, so that an owner who lost it can change nothing."""

    id = AutoField()
    uuid = CharField(unique=True, default=new_id)
    kind = CharField()  # boot, delete, start, ...: a file of controller/compute/operations
    subject = CharField(index=True)  # what it is about: a server's uuid, where `subject_kind` says so
    state = CharField(default="ready", index=True)  # one of UNFINISHED, or done | failed | cancelled
    step = CharField(null=True)  # the step to be done next, or to be undone; None: the first
    attempt = IntegerField(default=0)  # of that step
    data = JsonField(default=dict)  # what the request said and what steps found
    request_id = CharField()
    user_id = CharField(default="")
    project_id = CharField(default="")
    owner = CharField(null=True)
    lease_until = FloatField(null=True)  # by the store's steady clock, as `not_before`
    fence = IntegerField(default=0)
    error = TextField(null=True)
    not_before = FloatField(default=0.0)  # a step that waits (for a host to return) sets it
    created_at = FloatField(default=now)
    finished_at = FloatField(null=True)
    subject_kind = CharField(default="server")
    supersedes = BooleanField(default=False)  # it does not wait for what is at work on its subject, but ends it
    parent = CharField(null=True)  # uuid of the operation that waits for this one's end
    waits_for = CharField(null=True, index=True)  # the signal that wakes it, while it is `waiting`
    undo = JsonField(default=list)  # steps that were done and have a way back, the latest last
    cancel = TextField(null=True)  # why it is to turn back
    past_return = BooleanField(default=False)  # its final step has begun: nothing is undone any more
    taken_at = FloatField(null=True)  # when it was first taken up, by the steady clock

    class Meta:
        table_name = "operation"

    @classmethod
    def create(cls, **columns: Any) -> Self:
        """Insert the operation and its record in the activity log."""
        row = super().create(**columns)
        records.operation_began(row)
        return row

    @classmethod
    def change(cls, where: dict[str, Any], **columns: Any) -> int:
        """Update the operation. The update that ends it also gives its record the result."""
        count = super().change(where, **columns)
        if count and columns.get("finished_at") and "uuid" in where and "state" in columns:
            records.end(where["uuid"], columns["state"], columns.get("error"))
        return count


OperationRow.add_index(
    OperationRow.subject, unique=True, where=OperationRow.state.in_(AT_WORK), name="operation_at_work"
)
OperationRow.add_index(OperationRow.subject_kind, OperationRow.id)


class DeferredCallRow(Table):
    """A call that is made when its host is reachable: see `hosts/deferred_calls.py`."""

    id = AutoField()
    host = CharField(index=True)  # Empty for set_exports, which goes to the volume's current host.
    method = CharField()  # It must be idempotent.
    arguments = JsonField(default=list)
    created_at = FloatField(default=now)
    subject = CharField(default="", index=True)  # The ID of the server, volume or temporary copy.
    topic = CharField(default="compute")  # The agent: "compute" or "volume".

    class Meta:
        table_name = "debt"


DeferredCallRow.add_index(
    DeferredCallRow.subject, unique=True, where=DeferredCallRow.method == "set_exports", name="debt_exports"
)


class OutboxRow(Table):
    """A notification: see `notifications/outbox.py`. `payload` is the whole message."""

    id = AutoField()
    event_type = CharField()
    payload = JsonField()
    created_at = FloatField(default=now)
    project_id = CharField(default="")

    class Meta:
        table_name = "outbox"


class LeaseRow(Table):
    """Who does work that one process alone may do: see `sql/leases.py`."""

    name = CharField(primary_key=True)
    holder = CharField()
    until = FloatField()

    class Meta:
        table_name = "lease"


class FactRow(Table):
    """Single values of the store itself: store_id, commit_mark, schema notes."""

    name = CharField(primary_key=True)
    value = JsonField()

    class Meta:
        table_name = "fact"
