"""Shows how the control plane is protected against the loss of a machine."""

from __future__ import annotations

from typing import Any

import msgspec

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.objects.redundancy import Redundancy


def status(request: Request) -> Redundancy:
    return request.services.mesh.redundancy() if request.services.mesh else Redundancy()


@route("GET", "/redundancy", needs="admin", returns={"controllers": list, "standby": object})
def show(request: Request) -> dict[str, Any]:
    """List the controllers of a cloud with failover, and show the standby with the age of its copy, or null."""
    found = status(request)
    return {"controllers": msgspec.to_builtins(found.controllers), "standby": msgspec.to_builtins(found.standby)}
