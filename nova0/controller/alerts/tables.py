"""The table of alert destinations. Standbys and followers read it too: see nova0/replica/destinations.py."""

from __future__ import annotations

from peewee import BooleanField, CharField, FloatField, IntegerField, TextField

from nova0.controller.db.base_table import Table, new_id, now
from nova0.controller.db.changes.publication import TO_ADMINS, Publication


class DestinationRow(Table):
    id = CharField(primary_key=True, default=new_id)
    name = CharField(unique=True)
    scheme = CharField()
    sealed_url = TextField()  # It is sealed with the credential key.
    heartbeat_s = IntegerField(default=0)  # If it is not 0, the URL is requested at this interval and gets no messages.
    muted_until = FloatField(default=0.0)
    created_at = FloatField(default=now)
    reminds = BooleanField(default=False)  # The destination gets a daily reminder of the open issues.
    tested_at = FloatField(default=0.0)  # A test last succeeded at this time while refused messages were waiting.

    publishes = (Publication("alerts", TO_ADMINS),)

    class Meta:
        table_name = "alert_destination"
