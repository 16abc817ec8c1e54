"""Metadata definitions between the form in which they are sent and shown, and that in which they are kept."""

from __future__ import annotations

from typing import Any
from urllib.parse import quote

from nova0.controller.api import paging
from nova0.controller.api.image import views
from nova0.controller.api.image.metadef_schemas import READ_ONLY
from nova0.controller.api.request import Request
from nova0.controller.db.image_tables import NamespaceRow
from nova0.controller.formats.times import iso_z
from nova0.controller.image import metadefs
from nova0.controller.image.service.namespaces import ASSOCIATIONS, Part

Shown = dict[str, Any]


def parse_part(sent: Shown) -> Part:
    return Part(sent["name"], {key: value for key, value in sent.items() if key != "name" and key not in READ_ONLY})


def part(row: NamespaceRow, kind: str, name: str, prefix: str = "") -> Shown:
    """`prefix`: of the names of an object's properties. Raises NotFound."""
    shown: Shown = {"name": name} | metadefs.part(row, kind, name)
    if kind == "objects":
        shown["properties"] = _prefixed(shown.get("properties", {}), prefix)
        shown["required"] = [prefix + one for one in shown.get("required", [])]
        shown |= {"self": f"{_path(row)}/objects/{quote(name, ':')}", "schema": "/v2/schemas/metadefs/object"}
    return shown


def parts(row: NamespaceRow, kind: str, prefix: str = "") -> list[Shown]:
    return [part(row, kind, name, prefix) for name in getattr(row, kind)]


def brief(row: NamespaceRow) -> Shown:
    names = ("namespace", "display_name", "description", "visibility", "protected", "owner")
    return {name: getattr(row, name) for name in names if getattr(row, name) is not None} | {
        ASSOCIATIONS: parts(row, ASSOCIATIONS),
        "created_at": iso_z(row.created_at),
        "updated_at": iso_z(row.updated_at),
        "self": _path(row),
        "schema": "/v2/schemas/metadefs/namespace",
    }


def full(row: NamespaceRow, prefix: str = "") -> Shown:
    """Without the kinds of parts of which it has none."""
    inner = {
        "properties": _prefixed(row.properties, prefix),
        "objects": parts(row, "objects", prefix),
        "tags": parts(row, "tags"),
    }
    return brief(row) | {kind: some for kind, some in inner.items() if some}


def prefix_of(request: Request, row: NamespaceRow) -> str:
    """What stands before the names of properties on the query's resource type."""
    return str(row.resource_type_associations.get(request.query.get("resource_type"), {}).get("prefix", ""))


def page(request: Request, plural: str, key: str, items: list[Shown]) -> Shown:
    """The answer to a list of `items`, which are few and named by `key`; the newest first unless it asks otherwise."""
    keys = paging.sort_keys(request.query, [("created_at", "desc")], (key, "created_at", "updated_at"))
    by, way = keys[0]
    items = sorted(items, key=lambda one: (one[by], one[key]), reverse=way == "desc")
    rest = paging.after_marker(items, request.query.get("marker"), lambda one: one[key], missing=404)
    shown, more = paging.cut(rest, paging.limit_of(request.query))
    marker = shown[-1][key] if more and shown else None
    return {plural: shown} | views.page_links(request, f"metadefs/{plural}", marker)


def _prefixed(properties: Shown, prefix: str) -> Shown:
    return {prefix + name: definition for name, definition in properties.items()}


def _path(row: NamespaceRow) -> str:
    return f"/v2/metadefs/namespaces/{quote(row.namespace, ':')}"
