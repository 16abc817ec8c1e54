"""Declares the network service."""

from nova0.controller.specs.model import Api, Catalog, Cells, Dependent, Events, Mount, Owned, Quota, ServiceSpec

SPEC = ServiceSpec(
    name="network",
    layer=50,
    apis=(
        Api(
            "network",
            (
                Mount("/network/v2.0", ("api.network",), is_stateless=True),
                Mount("/network", ("api.versions.network",), is_stateless=True),
            ),
            error_body="api.error_bodies:network_shape",
            port=9696,
            assumes_json=True,
            cell_versions="api.versions.network:of_cell",
        ),
    ),
    catalog=(Catalog("network", "neutron", "/network"),),
    tables=("db.network_tables", "network.exposure", "network.routing.tables", "network.wireguard.tables"),
    quotas=(
        Quota("address_group", 10),
        Quota("floatingip", 50),
        Quota("network", 100),
        Quota("port", 500),
        Quota("rbac_policy", 10),
        Quota("router", 10),
        Quota("security_group_rule", 100),
        Quota("security_group", 10),
        Quota("subnetpool", 100),
        Quota("subnet", 100),
    ),
    events=(Events("networks"),),
    hooks={
        "purge_obstacles": "network.purge:obstacles",
        "plugin_resources": "network.purge:plugin_resources",
        "release_project": "network.purge:release_project",
        "project_renamed": "network.extensions.dns:project_renamed",
    },
    cells=Cells.PER_SITE,
    owned=(
        Owned("VPNs", "vpn", "network.service.vpns:delete"),
        Owned("floating IPs", "floating_ip", "network.purge:delete_floating_ip", quota="floatingip"),
        Owned("routers", "router", "network.purge:delete_router", quota="router"),
        Owned("ports", "port", "network.service.port_removal:delete", quota="port", blocks="NOT made_by_us"),
        Owned(
            "networks",
            "network",
            "network.service.networks:delete",
            quota="network",
            blocks="id IN (SELECT network_id FROM subnet) OR id IN (SELECT network_id FROM port)",
        ),
        Owned("subnets", "subnet", "network.service.subnets:delete", quota="subnet"),
        Owned("subnet pools", "subnet_pool", "network.service.subnet_pools:delete", quota="subnetpool"),
        Owned(
            "security groups",
            "security_group",
            "network.service.security_groups:delete",
            quota="security_group",
            blocks="name != 'default'",
            is_mirrored=True,
        ),
        Owned("address groups", "address_group", "network.service.address_groups:delete", quota="address_group"),
        Owned("QoS policies", "qos_policy", "network.service.qos_policies:delete"),
        Owned("RBAC policies", "rbac_policy", "network.service.rbac_policies:delete", quota="rbac_policy", order="id"),
    ),
    dependents=(Dependent("security_group"), Dependent("rbac_policy", "target_tenant")),
    parts=("security_group_rule", "port_forwarding", "exposed_port"),
)
