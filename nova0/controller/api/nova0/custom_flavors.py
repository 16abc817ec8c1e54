"""Resolves a requested server size to a flavor."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.compute.service import flavors as service
from nova0.controller.formats import validation as v

_SIZE = {name: {"type": "integer", "minimum": 1, "maximum": 2**31 - 1} for name in ("vcpus", "ram", "disk")}


@route(
    "POST",
    "/custom-flavors",
    needs="member",
    body=v.wrapped("flavor", _SIZE, [*_SIZE]),
    also=(409,),
    returns={"flavor": {"id": str, "name": str, "vcpus": int, "ram": int, "disk": int}},
)
def find_or_create(request: Request) -> dict[str, Any]:
    """Return a flavor of this size, in MiB of memory and GiB of disk. Create a private one if none exists."""
    size = request.body["flavor"]
    row = service.of_size(request, vcpus=size["vcpus"], memory_mb=size["ram"], root_gb=size["disk"])
    return {"flavor": {"id": row.flavor_id, "name": row.name, **size}}
