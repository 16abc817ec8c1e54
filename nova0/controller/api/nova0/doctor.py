"""What `nova0 doctor` finds on a host."""

from __future__ import annotations

from typing import Any

import msgspec

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.hosts import doctor


@route("GET", "/hosts/<host>/doctor", needs="admin", also=(503,), returns={"checks": object})
def show(request: Request, host: str) -> dict[str, Any]:
    """Looked at now, which takes seconds. Nothing is changed."""
    return {"checks": msgspec.to_builtins(doctor.checks(request.services, host))}
