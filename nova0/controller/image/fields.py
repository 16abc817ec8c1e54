"""Validates and sets the built-in attributes and the custom properties of an image."""

from __future__ import annotations

from fnmatch import fnmatchcase
from typing import Any

from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.controller import errors
from nova0.controller.caller import Caller
from nova0.controller.context import RequestContext
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.formats import validation as v
from nova0.controller.image.formats import CONTAINER_FORMATS, DISK_FORMATS

MAX_PROPERTIES_PER_CALL = 1000  # This applies even if the project's quota is higher.
# BASE lists the built-in attributes. Every other name is a custom property.
READ_ONLY = frozenset(
    {"id", "status", "size", "virtual_size", "checksum", "os_hash_algo", "os_hash_value", "created_at", "updated_at",
     "self", "file", "schema", "direct_url", "stores"}
)  # fmt: skip
BASE = READ_ONLY | frozenset(
    {"name", "visibility", "owner", "protected", "os_hidden", "disk_format", "container_format", "min_disk",
     "min_ram", "tags", "locations"}
)  # fmt: skip
_INT = {"type": "integer", "minimum": 0, "maximum": 2**31 - 1}
_TAG = {"type": "string", "maxLength": 255, "pattern": v.PRINTABLE}
CHECKS: dict[str, dict[str, Any]] = {
    "name": {"type": ["string", "null"], "maxLength": 255, "pattern": v.PRINTABLE},
    "visibility": {"enum": ["public", "private", "shared", "community"]},
    "owner": {"type": ["string", "null"], "maxLength": 255},
    "protected": {"type": "boolean"},
    "os_hidden": {"type": "boolean"},
    "disk_format": {"enum": [*DISK_FORMATS, None]},
    "container_format": {"enum": [*CONTAINER_FORMATS, None]},
    "min_disk": _INT,
    "min_ram": _INT,
    "tags": {"type": "array", "items": _TAG, "maxItems": 128},
}
_SCHEMAS = {name: v.obj({name: check}) for name, check in CHECKS.items()}  # Each validator is compiled once.
_PROPERTY = v.mapping({"type": ["string", "null"], "maxLength": 65535}, {**v.KEY, "pattern": v.PRINTABLE}, most=1)
CREATE = _PROPERTY | {"properties": CHECKS | {"id": v.UUID}, "maxProperties": MAX_PROPERTIES_PER_CALL + len(CHECKS) + 1}
_COLUMNS = {"os_hidden": "hidden"}

declare(
    [
        cfg.ListOpt(
            "protected_properties",
            default=[],
            help="Image properties that only administrators can set, change or remove. Names may contain the wildcard "
            "* (billing_*, trait:*). Anyone who can see the image can read them.",
        )
    ],
    group="image",
)


def is_protected(name: str) -> bool:
    """Return whether only administrators may set this property."""
    return any(fnmatchcase(name, pattern) for pattern in CONF.image.protected_properties)


def check_protected(context: RequestContext, before: dict[str, Any], after: dict[str, Any]) -> None:
    """Raise Forbidden if a protected property changes and the caller is not an administrator."""
    if CONF.image.protected_properties and not context.is_admin:
        for name, _ in before.items() ^ after.items():
            if is_protected(name):
                raise errors.Forbidden(f"Property '{name}' is protected: only an admin can change it.")


def set_field(caller: Caller, row: ImageRow, name: str, value: Any) -> None:
    """Set one attribute or property. Raise ApiError 400 if the value is invalid, or 403 if it may not be set."""
    if name in READ_ONLY:
        raise errors.Forbidden(f"Attribute '{name}' is read-only.")
    if name.startswith("os_glance") or name in ("deleted", "deleted_at"):
        raise errors.Forbidden(f"Attribute '{name}' is reserved.")
    if name == "locations":
        raise errors.Forbidden(
            "locations cannot be changed by this request. Use POST /v2/images/ID/locations to add a location."
        )
    if name not in CHECKS:
        v.check(_PROPERTY, {name: value})
        row.properties[name] = value
        row.properties = row.properties  # The assignment marks the column as changed.
        return
    v.check(_SCHEMAS[name], {name: value})
    admin = caller.context.is_admin
    if name == "visibility" and value == "public" and row.visibility != "public" and not admin:
        raise errors.Forbidden("visibility: only an admin can make an image public; use shared or community.")
    if name == "owner" and not admin and value != caller.context.project_id:
        raise errors.Forbidden("owner: only an admin can assign an image to another project.")
    is_fixed = name in ("disk_format", "container_format") and row.status not in ("queued", "uploading")
    if is_fixed and getattr(row, name) != value:
        raise errors.Forbidden(f"Attribute {name} can be only replaced for a queued image, or a staged one.")
    if name == "tags":
        value = list(dict.fromkeys(value))
    setattr(row, _COLUMNS.get(name, name), value)
