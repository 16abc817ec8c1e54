"""Namespaces of metadata definitions: a catalogue for dashboards, which binds no image or flavor.

An admin's namespace is one row with all that is in it. The standard ones are in the code, so they follow what nova0
reads, and can't be changed. Functions run inside a transaction of the store.
"""

from __future__ import annotations

from typing import Any

import msgspec

from nova0.controller import errors
from nova0.controller.context import RequestContext
from nova0.controller.db.base_table import now
from nova0.controller.db.image_tables import NamespaceRow
from nova0.controller.image.standard_namespaces import NAMESPACES

MOST_NAMESPACES = 256
MOST_BYTES = 256 * 1024  # of all in one namespace
# A namespace's parts, each a column of name -> definition: what one is called, and how many there may be.
PARTS = {
    "properties": ("Property", 256),
    "objects": ("Object", 256),
    "tags": ("Tag", 1000),
    "resource_type_associations": ("Resource type association", 16),
}
_LARGE = ("properties", "objects", "tags")


def _standard(name: str) -> NamespaceRow:
    title, prefixes, properties = NAMESPACES[name]
    return NamespaceRow(
        namespace=name,
        display_name=title,
        description="Properties that nova0 supports.",
        visibility="public",
        protected=True,
        owner="admin",
        properties=properties,
        resource_type_associations={kind: {"prefix": prefix} if prefix else {} for kind, prefix in prefixes.items()},
        created_at=0.0,
        updated_at=0.0,
    )


def _may_see(context: RequestContext, row: NamespaceRow) -> bool:
    return row.visibility == "public" or context.can_see(row.owner)


def visible(context: RequestContext) -> list[NamespaceRow]:
    """All that the caller sees, without their properties, objects and tags."""
    fields: dict[str, Any] = NamespaceRow._meta.fields  # type: ignore[attr-defined]
    rows = NamespaceRow.select(*(field for name, field in fields.items() if name not in _LARGE))
    return [row for row in (*map(_standard, NAMESPACES), *rows) if _may_see(context, row)]


def get(context: RequestContext, name: str) -> NamespaceRow:
    """Raises NotFound."""
    row = _standard(name) if name in NAMESPACES else NamespaceRow.one("namespace", name)
    if row is None or not _may_see(context, row):
        raise errors.NotFound.of("Namespace", name)
    return row


def to_change(context: RequestContext, name: str, *, deleting: bool = False) -> NamespaceRow:
    """`deleting`: it, or a part of it. Raises NotFound, Forbidden."""
    row = get(context, name)
    if name in NAMESPACES:
        raise errors.Forbidden(f"Namespace {name} is built in and can't be changed: create your own namespace.")
    if deleting and row.protected:
        raise errors.Forbidden(f"Namespace {name} is protected: it and its contents cannot be deleted.")
    return row


def check_free(name: str) -> None:
    if name in NAMESPACES or NamespaceRow.select().where(NamespaceRow.namespace == name).exists():
        raise errors.Conflict(f"Namespace {name} already exists.")


def new(name: str, owner: str) -> NamespaceRow:
    """Not yet saved. Raises Conflict, ApiError 413."""
    check_free(name)
    if NamespaceRow.select().count() >= MOST_NAMESPACES:
        raise errors.ApiError(413, f"The limit of {MOST_NAMESPACES} namespaces has been reached.")
    return NamespaceRow(namespace=name, owner=owner)


def part(row: NamespaceRow, kind: str, name: str) -> dict[str, Any]:
    """Raises NotFound."""
    if name not in getattr(row, kind):
        raise errors.NotFound.of(PARTS[kind][0], name)
    return dict(getattr(row, kind)[name])


def add(row: NamespaceRow, kind: str, name: str, definition: dict[str, Any]) -> None:
    """Raises Conflict."""
    if name in getattr(row, kind):
        raise errors.Conflict(f"{PARTS[kind][0]} {name} already exists in namespace {row.namespace}.")
    getattr(row, kind)[name] = definition


def save(row: NamespaceRow) -> None:
    """Raises ApiError 413."""
    parts = {kind: getattr(row, kind) for kind in PARTS}
    for kind, (_, most) in PARTS.items():
        if len(parts[kind]) > most:
            raise errors.ApiError(413, f"{kind}: at most {most} are allowed per namespace.")
        setattr(row, kind, parts[kind])  # known to be changed
    if len(msgspec.json.encode(parts)) > MOST_BYTES:
        raise errors.ApiError(413, f"The definitions in a namespace must not exceed {MOST_BYTES} bytes in total.")
    row.updated_at = now()
    row.save()
