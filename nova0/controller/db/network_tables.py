"""Tables of the network service."""

from __future__ import annotations

from typing import Any

from peewee import AutoField, BooleanField, CharField, CompositeKey, FloatField, IntegerField, TextField

from nova0.controller.db.base_table import JsonField, Table, new_id, now
from nova0.controller.db.changes.publication import Publication, everyone_if, of_server
from nova0.controller.db.sql.joined import JoinedField


class NetworkRow(Table):
    """`revision` grows with every change that hosts must follow (ports, rules, subnets, places)."""

    id = CharField(primary_key=True, default=new_id)
    name = CharField(default="")
    description = TextField(default="")
    project_id = CharField(index=True)
    admin_state_up = BooleanField(default=True)
    shared = BooleanField(default=False)
    external = BooleanField(default=False)
    is_default = BooleanField(default=False)  # of the external ones
    members_choose_addresses = BooleanField(default=False)  # This applies to floating IPs in the allocation pools.
    port_security_enabled = BooleanField(default=True)
    mtu = IntegerField(default=1450)
    vni = IntegerField(unique=True)
    gateway_mac = CharField()
    auto_allocated = BooleanField(default=False)  # made for a project that asked for just any
    zone_hints = JsonField(default=list)  # availability zones asked for; every network is in all
    dns_domain = CharField(default="")  # with its last dot
    qos_policy_id = CharField(null=True)  # for its ports that have none
    physical_network = CharField(null=True)  # of a provider network, whose `vni` is not used
    vlan = IntegerField(default=0)  # 0: flat
    tags = JoinedField(default=list)
    revision = IntegerField(default=1)
    created_at = FloatField(default=now)
    updated_at = FloatField(default=now)

    publishes = (
        Publication(
            "networks",
            everyone_if("EXISTS (SELECT 1 FROM rbac_policy WHERE object_id = network.id)"),
            ignored_columns=("revision", "updated_at"),
        ),
    )

    class Meta:
        table_name = "network"
        indexes = ((("physical_network", "vlan"), True),)


class RbacPolicyRow(Table):
    """Another project may use a network. All may where the target is "*": such a row is there just while the network
    is `shared`. With the action `access_as_external` it is for gateways and floating addresses only.

    `object_id` can also be the ID of a QoS policy. One that release 0.1.0 made `shared` has no row for "*"."""

    id = CharField(primary_key=True, default=new_id)
    project_id = CharField()
    object_id = CharField()
    target_tenant = CharField()
    action = CharField(default="access_as_shared")

    publishes = (
        Publication("networks"),
        # The target "*" is also the audience EVERYONE.
        Publication("networks", "target_tenant"),
    )

    class Meta:
        table_name = "rbac_policy"
        indexes = (
            (("target_tenant", "object_id", "action"), True),
            (("object_id",), False),
            (("project_id", "id"), False),
        )


class SubnetPoolRow(Table):
    """Ranges from which subnets are cut, so that no two of them overlap."""

    id = CharField(primary_key=True, default=new_id)
    name = CharField(default="")
    description = TextField(default="")
    project_id = CharField(index=True)
    ip_version = IntegerField(default=4)
    prefixes = JsonField(default=list)  # CIDRs, merged and sorted
    min_prefixlen = IntegerField()
    default_prefixlen = IntegerField()
    max_prefixlen = IntegerField()
    default_quota = IntegerField(null=True)  # addresses that one project may take; of IPv6, ranges of /64
    shared = BooleanField(default=False)
    is_default = BooleanField(default=False)
    tags = JoinedField(default=list)
    revision = IntegerField(default=1)
    created_at = FloatField(default=now)
    updated_at = FloatField(default=now)

    class Meta:
        table_name = "subnet_pool"


class SubnetRow(Table):
    id = CharField(primary_key=True, default=new_id)
    name = CharField(default="")
    description = TextField(default="")
    network_id = CharField(index=True)
    project_id = CharField(index=True)
    ip_version = IntegerField(default=4)
    cidr = CharField()
    gateway_ip = CharField(null=True)
    enable_dhcp = BooleanField(default=True)
    ipv6_address_mode = CharField(null=True)
    ipv6_ra_mode = CharField(null=True)
    allocation_pools = JsonField(default=list)  # [{"start", "end"}]
    dns_publish_fixed_ip = BooleanField(default=False)
    dns_nameservers = JsonField(default=list)
    host_routes = JsonField(default=list)  # [{"destination", "nexthop"}]
    subnetpool_id = CharField(null=True, index=True)
    tags = JoinedField(default=list)
    revision = IntegerField(default=1)
    created_at = FloatField(default=now)
    updated_at = FloatField(default=now)

    publishes = (
        Publication("networks", everyone_if("EXISTS (SELECT 1 FROM rbac_policy WHERE object_id = subnet.network_id)")),
    )

    class Meta:
        table_name = "subnet"


class PortRow(Table):
    """`made_by_us` ports are deleted with their server; a user's own are only unbound."""

    id = CharField(primary_key=True, default=new_id)
    name = CharField(default="")
    description = TextField(default="")
    network_id = CharField()
    project_id = CharField()
    mac_address = CharField()
    admin_state_up = BooleanField(default=True)
    device_id = CharField(default="", index=True)
    device_owner = CharField(default="")
    status = CharField(default="DOWN")
    security_groups = JoinedField(default=list)  # ids
    allowed_address_pairs = JsonField(default=list)  # [{"ip_address", "mac_address"}]
    extra_dhcp_opts = JsonField(default=list)  # [{"opt_name", "opt_value", "ip_version"}]
    dns_name = CharField(default="")
    dns_domain = CharField(default="")
    qos_policy_id = CharField(null=True)
    port_security_enabled = BooleanField(default=True)
    vnic_type = CharField(default="normal")
    binding_profile = JsonField(default=dict)
    named_host = CharField(default="")  # where an admin says that a device is that is no server; no host wires it
    made_by_us = BooleanField(default=False)
    position = IntegerField(default=0)  # order of a server's ports
    tags = JoinedField(default=list)
    revision = IntegerField(default=1)
    created_at = FloatField(default=now)
    updated_at = FloatField(default=now)

    @property
    def server_id(self) -> str:
        """Return the ID of the server that has this port, or "". A user can give a free port a server's owner."""
        return str(self.device_id) if self.device_owner.startswith("compute:") else ""

    @classmethod
    def has_server(cls) -> Any:
        """Return the SQL condition for ports with a `server_id`."""
        return cls.device_owner.startswith("compute:") & (cls.device_id != "")

    def shown_status(self, network_is_up: bool | None = None) -> str:
        """`status` says whether it is wired; one that is set down, or whose network is, passes nothing all the same."""
        if self.status != "ACTIVE":
            return str(self.status)
        if network_is_up is None:
            network_is_up = NetworkRow.known("id", self.network_id).admin_state_up
        return "ACTIVE" if self.admin_state_up and network_is_up else "DOWN"

    publishes = (
        Publication("networks"),
        of_server("port.device_id"),
    )

    class Meta:
        table_name = "port"
        indexes = ((("network_id", "mac_address"), True), (("network_id", "id"), False), (("project_id", "id"), False))


class PortBindingRow(Table):
    """A host that has the port's tap, or is to have it. The unique index is what keeps a port from being active on two;
    the database deletes bindings with their port."""

    port_id = CharField()
    host = CharField(index=True)
    generation = IntegerField()  # of the server, as that host is to run it
    active = BooleanField()  # here is the guest: other hosts send its frames there

    class Meta:
        table_name = "port_binding"
        primary_key = CompositeKey("port_id", "host")
        without_rowid = True  # so that the index of active ones holds the host, too


PortBindingRow.add_index(PortBindingRow.port_id, unique=True, where=PortBindingRow.active, name="port_binding_active")


class FixedAddressRow(Table):
    """An address in use; the unique index is what stops two ports from having it."""

    id = AutoField()
    subnet_id = CharField()
    ip_address = CharField()
    port_id = CharField(index=True)

    class Meta:
        table_name = "fixed_address"
        indexes = ((("subnet_id", "ip_address"), True),)


class QosPolicyRow(Table):
    """Limits of bandwidth, for each port that has it or whose network has."""

    id = CharField(primary_key=True, default=new_id)
    name = CharField(default="")
    description = TextField(default="")
    project_id = CharField(index=True)
    shared = BooleanField(default=False)
    is_default = BooleanField(default=False)  # its project's new networks get it
    rules = JsonField(default=list)  # [{"id", "direction", "max_kbps", "max_burst_kbps"}], at most one each way
    tags = JoinedField(default=list)
    revision = IntegerField(default=1)
    created_at = FloatField(default=now)
    updated_at = FloatField(default=now)

    class Meta:
        table_name = "qos_policy"


class AddressGroupRow(Table):
    """Ranges that rules name together."""

    id = CharField(primary_key=True, default=new_id)
    name = CharField(default="")
    description = TextField(default="")
    project_id = CharField()
    addresses = JsonField(default=list)  # CIDRs
    revision = IntegerField(default=1)
    created_at = FloatField(default=now)
    updated_at = FloatField(default=now)

    class Meta:
        table_name = "address_group"
        indexes = ((("project_id", "id"), False),)


class DefaultRuleRow(Table):
    """A rule that new security groups start with."""

    id = CharField(primary_key=True, default=new_id)
    description = TextField(default="")
    direction = CharField()
    ethertype = CharField(default="IPv4")
    protocol = CharField(null=True)
    port_range_min = IntegerField(null=True)
    port_range_max = IntegerField(null=True)
    remote_ip_prefix = CharField(null=True)
    remote_group_id = CharField(null=True)  # "PARENT": the new group itself
    used_in_default_sg = BooleanField(default=False)
    used_in_non_default_sg = BooleanField(default=True)

    class Meta:
        table_name = "default_security_group_rule"


class SecurityGroupRow(Table):
    id = CharField(primary_key=True, default=new_id)
    name = CharField()
    description = TextField(default="")
    project_id = CharField()
    stateful = BooleanField(default=True)
    tags = JoinedField(default=list)
    revision = IntegerField(default=1)
    created_at = FloatField(default=now)
    updated_at = FloatField(default=now)

    publishes = (Publication("networks"),)

    class Meta:
        table_name = "security_group"
        indexes = ((("project_id", "id"), False), (("project_id", "name", "id"), False))


class SecurityGroupRuleRow(Table):
    id = CharField(primary_key=True, default=new_id)
    security_group_id = CharField(index=True)
    project_id = CharField()
    description = TextField(default="")
    direction = CharField()
    ethertype = CharField(default="IPv4")
    protocol = CharField(null=True)
    port_range_min = IntegerField(null=True)
    port_range_max = IntegerField(null=True)
    remote_ip_prefix = CharField(null=True)
    remote_group_id = CharField(null=True)
    remote_address_group_id = CharField(null=True)
    revision = IntegerField(default=1)
    created_at = FloatField(default=now)
    updated_at = FloatField(default=now)

    publishes = (Publication("networks"),)

    class Meta:
        table_name = "security_group_rule"
        indexes = ((("project_id", "id"), False),)
