"""Which methods of import this service offers, and what a project uses of its quotas."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.image.service import imports, quotas

_IMPORT_METHODS_RESPONSE = {"import-methods": {"description": str, "type": str, "value": list}}


@route("GET", "/info/import", needs="any", returns=_IMPORT_METHODS_RESPONSE)
def import_methods(request: Request) -> dict[str, Any]:
    return {"import-methods": {"description": "Import methods available.", "type": "array", "value": imports.methods()}}


@route("GET", "/info/usage", needs="reader", returns={"usage": object})
def usage(request: Request) -> dict[str, Any]:
    """Staged bytes are a part of the total size, and have its limit."""
    limits, used = quotas.usage(request)
    return {"usage": {name: {"limit": limits[name], "usage": number} for name, number in used.items()}}
