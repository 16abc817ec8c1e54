"""The tables of load balancers. Each `settings` column holds the validated attributes of the Octavia API."""

from __future__ import annotations

from peewee import BooleanField, CharField, CompositeKey, FloatField, IntegerField, TextField

from nova0.controller.db.base_table import JsonField, Table, new_id, now
from nova0.controller.db.changes.publication import Publication

_PART_ORDER = ("kind", "created_at", "balancer_id", "id")


class BalancerRow(Table):
    """A load balancer, with the last report of its host."""

    id = CharField(primary_key=True, default=new_id)
    project_id = CharField()
    settings = JsonField(default=dict)
    vip_port_id = CharField(default="")
    own_subnets = JsonField(default=list)  # The VIP port keeps its addresses in these subnets without any member.
    host = CharField(default="", index=True)
    standby = CharField(default="")  # This host keeps the networks ready for a takeover.
    stranded = TextField(default="")  # This says why it stays on a host whose agents are unreachable.
    revision = IntegerField(default=0)
    applied = IntegerField(default=0)  # This is the last revision that a host applied successfully.
    fault = TextField(default="")  # This says why the host cannot run the current revision.
    healthy = JsonField(default=dict)
    counted_since = IntegerField(default=0)
    counters = JsonField(default=dict)  # These are the host's own counters, by listener.
    statistics = JsonField(default=dict)  # These also include what earlier hosts counted.
    created_at = FloatField(default=now)
    updated_at = FloatField(default=now)
    is_suspended = BooleanField(default=False)  # Its project has expired, so its host runs no listener.

    publishes = (Publication("balancers"),)

    class Meta:
        table_name = "balancer"
        indexes = ((("created_at", "id"), False), (("project_id", "created_at", "id"), False))


class BalancerPartRow(Table):
    """A listener, pool, member, health monitor, L7 policy or L7 rule."""

    id = CharField(primary_key=True, default=new_id)
    kind = CharField()
    balancer_id = CharField(index=True)
    parent_id = CharField()
    project_id = CharField()
    settings = JsonField(default=dict)
    revision = IntegerField()  # This revision of the load balancer changed it last.
    created_at = FloatField()
    updated_at = FloatField()

    class Meta:
        table_name = "balancer_part"
        indexes = ((_PART_ORDER, False), (("project_id", *_PART_ORDER), False))


class BalancerCertificateRow(Table):
    """An encrypted copy of a secret, so that a takeover still works after the secret was deleted."""

    balancer_id = CharField()
    kind = CharField()
    reference = CharField()
    sealed = TextField()

    class Meta:
        table_name = "balancer_certificate"
        primary_key = CompositeKey("balancer_id", "kind", "reference")


class BalancerProfileRow(Table):
    """A flavor, an availability zone, or the profile of either. The ID of an availability zone is its name."""

    kind = CharField()
    id = CharField()
    settings = JsonField(default=dict)

    class Meta:
        table_name = "balancer_profile"
        primary_key = CompositeKey("kind", "id")
