"""Tables of routers and floating addresses."""

from __future__ import annotations

from peewee import BooleanField, CharField, CompositeKey, FloatField, IntegerField, TextField

from nova0.controller.db.base_table import JsonField, Table, new_id, now
from nova0.controller.db.changes.publication import Publication
from nova0.controller.db.sql.joined import JoinedField


class RouterRow(Table):
    """`revision` is what clients see, `generation` and `on_link` what hosts do."""

    id = CharField(primary_key=True, default=new_id)
    name = CharField(default="")
    description = TextField(default="")
    project_id = CharField()
    admin_state_up = BooleanField(default=True)
    vni = IntegerField(unique=True)
    routes = JsonField(default=list)  # [{"destination", "nexthop"}]
    external_network_id = CharField(null=True, index=True)
    gateway_port_id = CharField(null=True)
    enable_snat = BooleanField(default=True)
    on_link = BooleanField(default=False)  # some host is on its external network
    generation = IntegerField(default=0)
    auto_allocated = BooleanField(default=False)  # made for a project that asked for just any network
    zone_hints = JsonField(default=list)
    tags = JoinedField(default=list)
    revision = IntegerField(default=1)
    created_at = FloatField(default=now)
    updated_at = FloatField(default=now)

    publishes = (Publication("networks"),)

    class Meta:
        table_name = "router"
        indexes = ((("project_id", "id"), False),)


class InterfaceRow(Table):
    """A port is a router's interface by this row, which no client writes, and never by its `device_owner`."""

    port_id = CharField(primary_key=True)
    router_id = CharField(index=True)
    network_id = CharField(index=True)

    class Meta:
        table_name = "router_interface"


class CandidateRow(Table):
    """A host that may hold a router's external address; the lowest `position` is preferred."""

    router_id = CharField()
    host = CharField(index=True)
    position = IntegerField()

    class Meta:
        table_name = "router_candidate"
        primary_key = CompositeKey("router_id", "host")


class FloatingIpRow(Table):
    """Its address is held by `own_port_id`, like any other. It has a router while it has a port or forwardings."""

    id = CharField(primary_key=True, default=new_id)
    description = TextField(default="")
    project_id = CharField()
    network_id = CharField(index=True)
    address = CharField()
    own_port_id = CharField()
    dns_name = CharField(default="")
    dns_domain = CharField(default="")
    ptr = JsonField(default=dict)  # The DNS API sets its ptrdname, ttl and description.
    router_id = CharField(null=True, index=True)
    port_id = CharField(null=True, index=True)
    fixed_ip = CharField(null=True)
    host = CharField(null=True)  # where its port is active, if that is on the external network
    generation = IntegerField(default=0)
    tags = JoinedField(default=list)
    revision = IntegerField(default=1)
    created_at = FloatField(default=now)
    updated_at = FloatField(default=now)

    publishes = (
        Publication("networks"),
        # After a disassociation the server is unknown, so the change covers all servers of the project.
        Publication(
            "servers",
            id="(SELECT uuid FROM instance JOIN port ON port.device_id = uuid WHERE port.id = floating_ip.port_id)",
        ),
    )

    class Meta:
        table_name = "floating_ip"
        indexes = ((("project_id", "id"), False), (("project_id", "created_at", "id"), False))


class ForwardingRow(Table):
    """A TCP or UDP port of a floating address that leads to one of a fixed address."""

    id = CharField(primary_key=True, default=new_id)
    description = TextField(default="")
    project_id = CharField()
    floating_ip_id = CharField()
    protocol = CharField()
    external_port = IntegerField()
    port_id = CharField(index=True)
    fixed_ip = CharField()
    internal_port = IntegerField()

    publishes = (Publication("networks"),)

    class Meta:
        table_name = "port_forwarding"
        indexes = ((("floating_ip_id", "protocol", "external_port"), True), (("floating_ip_id", "id"), False))


class NetworkAgentRow(Table):
    """What an admin has set of a host's network agent. One that is not `admin_state_up` is a router's candidate only
    where no other can be."""

    host = CharField(primary_key=True)
    description = TextField(null=True)
    admin_state_up = BooleanField(default=True)

    class Meta:
        table_name = "network_agent"
