"""Tables of the Heat add-on. They are empty while it is disabled."""

from __future__ import annotations

from peewee import BooleanField, CharField, IntegerField, TextField

from nova0.controller.db.base_table import Table, new_id


class HeatRow(Table):
    """The only row of this table enables Heat."""

    id = CharField(primary_key=True, default=new_id)
    secret = TextField()  # This is Heat's auth_encryption_key, encrypted with the credential key.
    status = CharField(default="starting")  # It is "starting", "running" or "failed".
    error = TextField(default="")  # This is the last failure since Heat was running.

    class Meta:
        table_name = "heat_addon"


class BlockRow(Table):
    """A compressed and encrypted block of Heat's database."""

    number = IntegerField(unique=True)
    data = TextField()

    class Meta:
        table_name = "heat_block"


class StackRow(Table):
    """A top-level stack that the stored blocks contain."""

    id = CharField(primary_key=True)
    project_id = CharField(index=True)
    is_purged = BooleanField(default=False)  # Heat has yet to erase it.

    class Meta:
        table_name = "heat_stack"
