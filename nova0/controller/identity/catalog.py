"""The service catalog. nova0's own services follow from the public address: nothing to configure, nothing to get wrong.
Others are added by an administrator. All but `id_of` runs inside a closure of the store."""

from __future__ import annotations

import re
from typing import Any

from nova0.controller.cells import topology
from nova0.controller.db.identity_tables import CatalogServiceRow, EndpointRow, RegionRow
from nova0.controller.services import Services
from nova0.controller.specs.catalog_ids import id_of

# (type, name, path under the public address)
SERVICES = (
    ("identity", "keystone", "/identity"),
    ("compute", "nova", "/v2.1"),
    ("image", "glance", "/image"),
    ("network", "neutron", "/network"),
    ("placement", "placement", "/placement"),
    ("block-storage", "cinder", "/volume/v3"),
    ("volumev3", "cinderv3", "/volume/v3"),  # the same, by the name that older clients look for
)
INTERFACES = ("public", "internal", "admin")
_OF_SITES = ("network", "block-storage", "volumev3")

PLACEHOLDER = re.compile(r"[$%]\((project_id|tenant_id|user_id)\)s")  # in a URL


def regions(own: str) -> list[dict[str, Any]]:
    added = [_shown(row) for row in RegionRow.where("id != ? ORDER BY id", own)]
    cells = [
        {"id": site.path, "description": f"Cell {site.path}", "parent_region_id": site.path.rpartition("/")[0] or own}
        for site in topology.sites_below()
        if all(site.path != one["id"] for one in added)
    ]
    return [{"id": own, "description": "", "parent_region_id": None}, *cells, *added]


def services() -> list[dict[str, Any]]:
    own = [
        {"id": id_of(kind), "type": kind, "name": name, "enabled": True, "description": f"nova0 {kind} service"}
        for kind, name, _ in SERVICES
    ]
    return own + [_shown(row) for row in CatalogServiceRow.where("TRUE ORDER BY type, id")]


def endpoints(ours: Services) -> list[dict[str, Any]]:
    own = [
        {
            "id": id_of(kind, interface),
            "service_id": id_of(kind),
            "interface": interface,
            "region_id": ours.region,
            "url": ours.url(path),
            "enabled": True,
        }
        for kind, _, path in SERVICES
        for interface in INTERFACES
    ]
    added = [_shown(row) for row in EndpointRow.where("TRUE ORDER BY id")]
    return [one | {"region": one["region_id"]} for one in own + _of_cells(ours) + added]


def _of_cells(ours: Services) -> list[dict[str, Any]]:
    """Return the public endpoints of each cell's region. Only networks and volumes differ from this cloud's region."""
    return [
        {
            "id": id_of(kind, "public", site.path),
            "service_id": id_of(kind),
            "interface": "public",
            "region_id": site.path,
            "url": ours.url(f"/cells/{site.path.replace('/', '/cells/')}{path}" if kind in _OF_SITES else path),
            "enabled": True,
        }
        for site in topology.sites_below()
        for kind, _, path in SERVICES
        if kind != "placement"
    ]


def catalog(ours: Services, user_id: str, project_id: str | None) -> list[dict[str, Any]]:
    """The `catalog` of a token. One without a project is told no URL that would name it."""
    values = {"user_id": user_id, "project_id": project_id or "", "tenant_id": project_id or ""}
    of_service: dict[str, list[dict[str, Any]]] = {}
    for one in endpoints(ours):
        if one["enabled"] and all(values[name] for name in PLACEHOLDER.findall(one["url"])):
            shown = {key: one[key] for key in ("id", "interface", "region", "region_id")}
            url = PLACEHOLDER.sub(lambda found: values[found[1]], one["url"])
            of_service.setdefault(one["service_id"], []).append(shown | {"url": url})
    return [
        {"id": one["id"], "type": one["type"], "name": one["name"], "endpoints": of_service.get(one["id"], [])}
        for one in services()
        if one["enabled"]
    ]


def _shown(row: Any) -> dict[str, Any]:
    return row.extra | {name: value for name, value in row.__data__.items() if name != "extra"}
