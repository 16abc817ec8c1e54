"""What Placement keeps beside hosts and claims: only what neither of them says."""

from __future__ import annotations

from peewee import AutoField, CharField, CompositeKey, IntegerField

from nova0.controller.db.base_table import JsonField, Table


class ProviderRow(Table):
    """A resource provider that is no host. Its columns are those of HostRow, and it reports nothing."""

    id = AutoField()
    uuid = CharField(unique=True)
    name = CharField(unique=True)
    generation = IntegerField(default=0)
    written = JsonField(null=True, of=dict)

    class Meta:
        table_name = "resource_provider"


class ConsumerRow(Table):
    """A consumer that is no server, for as long as it has allocations."""

    uuid = CharField(primary_key=True)
    project_id = CharField(index=True)
    user_id = CharField()
    type = CharField()
    generation = IntegerField()

    class Meta:
        table_name = "consumer"


class AllocationRow(Table):
    """What such a consumer holds. On a host it is made and freed in one transaction with the sums, as a claim is."""

    consumer = CharField()
    provider = CharField(index=True)
    resource_class = CharField()
    used = IntegerField()

    class Meta:
        table_name = "allocation"
        primary_key = CompositeKey("consumer", "provider", "resource_class")


class CustomNameRow(Table):
    """A trait or a resource class that an admin made."""

    kind = CharField()
    name = CharField()

    class Meta:
        table_name = "custom_name"
        primary_key = CompositeKey("kind", "name")
