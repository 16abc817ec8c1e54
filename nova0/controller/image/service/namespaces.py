"""Namespaces of metadata definitions and their parts. Everyone can read them, and administrators can change them.

A `kind` argument is a key of `metadefs.PARTS`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import Any, NamedTuple

from msgspec import Struct
from msgspec.structs import asdict

from nova0.controller.caller import Caller, service_call
from nova0.controller.db.base_table import now
from nova0.controller.db.image_tables import NamespaceRow
from nova0.controller.formats.times import iso_z
from nova0.controller.image import metadefs

ASSOCIATIONS = "resource_type_associations"


class NamespaceAttributes(Struct, kw_only=True):
    namespace: str
    display_name: str | None = None
    description: str | None = None
    visibility: str = "private"
    protected: bool = False
    owner: str | None = None  # The default is the current owner, or the caller's project for a new namespace.


class Part(NamedTuple):
    """A property, object, tag or resource type association."""

    name: str
    definition: dict[str, Any]


@service_call("image GET /metadefs/namespaces", needs="reader", resource="namespace")
def visible(caller: Caller) -> list[NamespaceRow]:
    """Return the namespaces that the caller may see, without their properties, objects and tags."""
    return caller.store.read(lambda: metadefs.visible(caller.context))


@service_call("image GET /metadefs/namespaces/{id}", needs="reader", resource="namespace")
def get(caller: Caller, namespace: str) -> NamespaceRow:
    return caller.store.read(lambda: metadefs.get(caller.context, namespace))


@service_call("image POST /metadefs/namespaces", needs="admin", resource="namespace")
def create(caller: Caller, wanted: NamespaceAttributes, parts_by_kind: Mapping[str, Sequence[Part]]) -> NamespaceRow:
    def closure() -> NamespaceRow:
        row = metadefs.new(wanted.namespace, caller.context.project_id)
        for kind, parts in parts_by_kind.items():
            _add(row, kind, parts)
        return _save(row, wanted)

    return caller.store.write(closure)


@service_call("image PUT /metadefs/namespaces/{id}", needs="admin", resource="namespace")
def update(caller: Caller, namespace: str, wanted: NamespaceAttributes) -> NamespaceRow:
    """Replace the attributes of a namespace and keep its parts."""

    def closure() -> NamespaceRow:
        row = metadefs.to_change(caller.context, namespace)
        if wanted.namespace != namespace:
            metadefs.check_free(wanted.namespace)
        return _save(row, wanted)

    return caller.store.write(closure)


@service_call("image DELETE /metadefs/namespaces/{id}", needs="admin", resource="namespace")
def delete(caller: Caller, namespace: str) -> None:
    caller.store.write(lambda: metadefs.to_change(caller.context, namespace, deleting=True).delete_instance())


def add_parts(
    caller: Caller, namespace: str, kind: str, parts: Sequence[Part], *, replace: bool = False
) -> NamespaceRow:
    """Add parts to a namespace. With `replace`, the existing parts of that kind are removed first."""

    def change(row: NamespaceRow) -> None:
        if replace:
            setattr(row, kind, {})
        _add(row, kind, parts)

    return _change_parts(caller, "POST", _path(kind), namespace, change)


def update_part(caller: Caller, namespace: str, kind: str, name: str, part: Part) -> NamespaceRow:
    def change(row: NamespaceRow) -> None:
        _add(row, kind, [part], _remove(row, kind, name).get("created_at"))

    return _change_parts(caller, "PUT", _path(kind) + "/{id}", namespace, change)


def delete_part(caller: Caller, namespace: str, kind: str, name: str) -> None:
    _change_parts(caller, "DELETE", _path(kind) + "/{id}", namespace, lambda row: _remove(row, kind, name))


def delete_parts(caller: Caller, namespace: str, kind: str) -> None:
    _change_parts(caller, "DELETE", _path(kind), namespace, lambda row: setattr(row, kind, {}))


def _path(kind: str) -> str:
    return "/metadefs/namespaces/{id}/" + ("resource_types" if kind == ASSOCIATIONS else kind)


def _change_parts(
    caller: Caller, method: str, path: str, namespace: str, change: Callable[[NamespaceRow], object]
) -> NamespaceRow:
    """Authorize the call, whose name depends on the kind of part, and apply `change` in a transaction."""

    @service_call(f"image {method} {path}", needs="admin", resource="namespace")
    def call(caller: Caller) -> NamespaceRow:
        def closure() -> NamespaceRow:
            row = metadefs.to_change(caller.context, namespace, deleting=method == "DELETE")
            change(row)
            metadefs.save(row)
            return row

        return caller.store.write(closure)

    return call(caller)


def _add(row: NamespaceRow, kind: str, parts: Sequence[Part], created_at: str | None = None) -> None:
    """Add parts with timestamps. A property has no timestamps, because it is a JSON Schema."""
    moment = iso_z(now())
    times = {} if kind == "properties" else {"created_at": created_at or moment, "updated_at": moment}
    for name, definition in parts:
        metadefs.add(row, kind, name, definition | times)


def _remove(row: NamespaceRow, kind: str, name: str) -> dict[str, Any]:
    found = metadefs.part(row, kind, name)
    del getattr(row, kind)[name]
    return found


def _save(row: NamespaceRow, wanted: NamespaceAttributes) -> NamespaceRow:
    for name, value in asdict(wanted).items():
        if name != "owner" or value is not None:
            setattr(row, name, value)
    metadefs.save(row)
    return row
