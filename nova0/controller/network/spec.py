"""Declares the network service."""

from nova0.controller.specs.model import Api, Catalog, Cells, Events, Mount, Quota, ServiceSpec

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
        "project_renamed": "network.extensions.dns:project_renamed",
    },
    cells=Cells.PER_SITE,
)
