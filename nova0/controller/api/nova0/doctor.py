"""What `nova0 doctor` finds on a host."""

from __future__ import annotations

from typing import Any

import msgspec

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.compute.hosts import doctor
from nova0.controller.formats import validation as v


@route(
    "GET", "/hosts/<host>/doctor", needs="admin", query={"cached": v.BOOLEAN}, also=(503,), returns={"checks": object}
)
def show(request: Request, host: str) -> dict[str, Any]:
    """Run the checks, which takes seconds. With `cached`, a result from the last five minutes may be returned."""
    found = doctor.checks(request.services, host, cached=v.truth(request.query.get("cached")))
    return {"checks": msgspec.to_builtins(found)}
