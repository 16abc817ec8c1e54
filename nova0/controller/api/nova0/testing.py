"""Reset and faults on demand, which only an ephemeral cloud has: see docs/how-to/testing.md."""

from __future__ import annotations

from dataclasses import asdict
from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.errors import Forbidden
from nova0.controller.formats import validation as v
from nova0.controller.services import TestCloud
from nova0.controller.testing.faults import KINDS, MOST_SECONDS, Fault, Faults

_ORDER = v.wrapped(
    "fault",
    {
        "kind": {"enum": list(KINDS)},
        "count": {"type": "integer", "minimum": 1, "maximum": 1_000_000},
        "method": {"enum": ["*", "GET", "HEAD", "POST", "PUT", "PATCH", "DELETE"]},
        "path": {"type": "string", "maxLength": 255, "pattern": r"[/*][!-~]*"},
        "seconds": {"type": "number", "minimum": 0, "maximum": MOST_SECONDS},
    },
    ["kind"],
)


@route("POST", "/testing/reset", needs="admin", success=204, raw=True)
def reset(request: Request) -> None:
    _ephemeral(request, "A reset").reset()


@route("POST", "/testing/faults", needs="admin", success=201, body=_ORDER, returns={"fault": object})
def order_fault(request: Request) -> dict[str, Any]:
    fault = Fault(**request.body["fault"])
    _faults(request).order(fault)
    return {"fault": asdict(fault)}


@route("GET", "/testing/faults", needs="admin", returns={"faults": list})
def list_faults(request: Request) -> dict[str, Any]:
    """`count` is what is left of each."""
    return {"faults": [asdict(fault) for fault in _faults(request).ordered]}


@route("DELETE", "/testing/faults", needs="admin", success=204)
def delete_faults(request: Request) -> None:
    _faults(request).ordered.clear()


def _faults(request: Request) -> Faults:
    return _ephemeral(request, "Fault injection").faults


def _ephemeral(request: Request, what: str) -> TestCloud:
    found = request.services.testing
    if found is None:
        raise Forbidden(f"{what} is available only in a test cloud, started with `nova0 up --fake --ephemeral`.")
    return found
