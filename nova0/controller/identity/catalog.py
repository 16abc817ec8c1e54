"""Builds the service catalog from the declarations and from the entries that administrators have added.

The URLs of the declared services follow from the public address. Call these functions inside a transaction.
"""

from __future__ import annotations

import re
from typing import Any

from nova0.controller.db.identity_tables import CatalogServiceRow, EndpointRow, RegionRow
from nova0.controller.hooks import Hook, is_offered
from nova0.controller.identity.spec import SPEC
from nova0.controller.services import Services
from nova0.controller.specs import registry
from nova0.controller.specs.catalog_ids import id_of
from nova0.controller.specs.model import Catalog, Cells, ServiceSpec
from nova0.objects.cell import Site

SITES: Hook[[], list[Site]] = Hook("sites")
INTERFACES = ("public", "internal", "admin")

PLACEHOLDER = re.compile(r"[$%]\((project_id|tenant_id|user_id)\)s")  # in a URL


def regions(own: str) -> list[dict[str, Any]]:
    added = [_shown(row) for row in RegionRow.where("id != ? ORDER BY id", own)]
    cells = [
        {"id": site.path, "description": f"Cell {site.path}", "parent_region_id": site.path.rpartition("/")[0] or own}
        for site in SITES.one()
        if all(site.path != one["id"] for one in added)
    ]
    return [{"id": own, "description": "", "parent_region_id": None}, *cells, *added]


def services() -> list[dict[str, Any]]:
    own = [
        {
            "id": id_of(one.type),
            "type": one.type,
            "name": one.name,
            "enabled": True,
            "description": f"nova0 {one.type} service",
        }
        for _, one in _built_in()
    ]
    return own + [_shown(row) for row in CatalogServiceRow.where("TRUE ORDER BY type, id")]


def endpoints(ours: Services) -> list[dict[str, Any]]:
    built_in = [
        (spec, one)
        for spec, one in _built_in()
        if not (spec.loaded_for and any(api.name in ours.disabled_apis for api in spec.apis))
    ]
    own = [
        {
            "id": id_of(one.type, interface),
            "service_id": id_of(one.type),
            "interface": interface,
            "region_id": ours.region,
            "url": ours.url(one.path) if one.path else ours.own_urls.get(spec.name, ours.url("/")),
            "enabled": True,
        }
        for spec, one in built_in
        for interface in INTERFACES
    ]
    added = [_shown(row) for row in EndpointRow.where("TRUE ORDER BY id")]
    return [one | {"region": one["region_id"]} for one in own + _of_cells(ours, built_in) + added]


def _of_cells(ours: Services, built_in: list[tuple[ServiceSpec, Catalog]]) -> list[dict[str, Any]]:
    """Return the public endpoints of each cell's region."""
    return [
        {
            "id": id_of(one.type, "public", site.path),
            "service_id": id_of(one.type),
            "interface": "public",
            "region_id": site.path,
            "url": ours.url(
                f"/cells/{site.path.replace('/', '/cells/')}{one.path}" if spec.cells is Cells.PER_SITE else one.path
            ),
            "enabled": True,
        }
        for site in SITES.one()
        for spec, one in built_in
        if spec.cells is Cells.COPIED or (spec.cells is Cells.PER_SITE and spec.apis[0].name in site.apis)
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


def _built_in() -> list[tuple[ServiceSpec, Catalog]]:
    """Return the declared entries, beginning with that of this service."""
    added = {row.type for row in CatalogServiceRow.where("TRUE", names=("type",))}
    specs = sorted(
        filter(is_offered, registry.specs()), key=lambda spec: (spec is not SPEC, bool(spec.loaded_for), spec.name)
    )
    return [(spec, one) for spec in specs for one in spec.catalog if not (one.is_fallback and one.type in added)]
