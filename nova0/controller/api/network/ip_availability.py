"""How many addresses networks have and how many are taken, for admins."""

from __future__ import annotations

from ipaddress import ip_network
from typing import Any

import peewee

from nova0.controller.api.network import listing
from nova0.controller.api.network.resources import Resource
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.db.network_tables import FixedAddressRow, NetworkRow, SubnetRow
from nova0.controller.network import addresses
from nova0.controller.network.service import networks

RESOURCE = Resource(
    name="network_ip_availability",
    path="network-ip-availabilities",
    title="Network IP availability",
    extensions={"network-ip-availability": ("Network IP Availability", "Counts of addresses.")},
)
_VERSIONS = {"4": 4, "6": 6}


def _of_versions(asked: list[str]) -> Any:
    """SQL: a subnet is of one of these; of any where none is asked for."""
    return SubnetRow.ip_version.in_([_VERSIONS.get(one, 0) for one in asked or _VERSIONS])


_FILTERS = {
    "network_id": NetworkRow.id,
    "network_name": NetworkRow.name,
    "ip_version": lambda asked: NetworkRow.id.in_(SubnetRow.select(SubnetRow.network_id).where(_of_versions(asked))),
}


def _views(request: Request, rows: list[NetworkRow]) -> list[dict[str, Any]]:
    """A subnet has as many as its pools, or as its range where it has none."""
    theirs = SubnetRow.network_id.in_([row.id for row in rows]) & _of_versions(request.query.all("ip_version"))
    table = FixedAddressRow
    counted: Any = table.select(table.subnet_id, peewee.fn.COUNT(table.id)).group_by(table.subnet_id)
    used = dict(counted.where(table.subnet_id.in_(SubnetRow.select(SubnetRow.id).where(theirs))).tuples())
    subnets: dict[str, list[dict[str, Any]]] = {row.id: [] for row in rows}
    for one in SubnetRow.select().where(theirs).order_by(SubnetRow.created_at, SubnetRow.id):
        subnets[one.network_id].append(
            {
                "subnet_id": one.id,
                "subnet_name": one.name,
                "cidr": one.cidr,
                "ip_version": one.ip_version,
                "total_ips": addresses.pool_size(one) or ip_network(one.cidr).num_addresses,
                "used_ips": used.get(one.id, 0),
            }
        )
    return [
        {
            "network_id": row.id,
            "network_name": row.name,
            "project_id": row.project_id,
            "tenant_id": row.project_id,
            "subnet_ip_availability": subnets[row.id],
            **{name: sum(one[name] for one in subnets[row.id]) for name in ("total_ips", "used_ips")},
        }
        for row in rows
    ]


@route("GET", "/network-ip-availabilities", needs="admin", query=listing.query(*_FILTERS), query_strict="2.1")
def index(request: Request) -> dict[str, Any]:
    name, selected = "network_ip_availabilities", NetworkRow.select()
    return listing.page(request, name, selected, _FILTERS, lambda rows: _views(request, rows), id="network_id")


@route(
    "GET",
    "/network-ip-availabilities/<id>",
    needs="admin",
    query=listing.FIELDS,
    returns={"network_ip_availability": object},
)
def show(request: Request, id: str) -> dict[str, Any]:
    [found] = request.store.read(lambda: _views(request, [networks.find(request, id)]))
    return {"network_ip_availability": listing.only_fields(request, found)}
