"""The path of a request through the cloud, as data and as a sequence diagram: docs/how-to/troubleshooting.md."""

from __future__ import annotations

from datetime import UTC, datetime
from typing import Any

from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.errors import NotFound
from nova0.controller.traces import diagram
from nova0.controller.traces.path import RequestPath
from nova0.trace.spans import MOST_TRACES

_SVG = "image/svg+xml"
_TRACE_RESPONSE = {
    "trace": {
        "request_id": object,
        "trace_id": object,
        "started_at": object,
        "finished": object,
        "missing": object,
        "spans": object,
    }
}


@route("GET", "/traces/<request_id>", needs="reader", returns=_TRACE_RESPONSE)
def show(request: Request, request_id: str) -> dict[str, Any]:
    """Of a request of the caller's project; an administrator sees all, and the names of hosts."""
    path = _path(request, request_id)
    spans = [
        {
            "from": hop.source,
            "to": hop.target,
            "name": hop.name,
            "host": hop.host,
            "start_ms": path.start_ms(hop),
            "duration_ms": path.duration_ms(hop),
            "error": hop.error,
        }
        for hop in path.hops
    ]
    return {
        "trace": {
            "request_id": path.request_id,
            "trace_id": path.trace_id,
            "started_at": datetime.fromtimestamp(path.started_at, UTC).strftime("%Y-%m-%dT%H:%M:%SZ"),
            "finished": path.finished,
            "missing": path.missing,
            "spans": spans,
        }
    }


@route("GET", "/traces/<request_id>/diagram", needs="reader", gives=_SVG)
def draw(request: Request, request_id: str) -> Answer:
    """The same as a sequence diagram."""
    headers = {
        "Content-Type": _SVG,
        "Content-Security-Policy": "default-src 'none'",
        "X-Content-Type-Options": "nosniff",
        "Cache-Control": "no-store",
    }
    return Answer(diagram.svg(_path(request, request_id)).encode(), headers=headers)


def _path(request: Request, request_id: str) -> RequestPath:
    """Another project's is answered as one that is not kept."""
    traces = request.services.traces
    path = traces.path(request_id, request.context) if traces else None
    if path is None:
        raise NotFound(
            f"No trace of {request_id[:64]} was found for this project. The controller keeps traces of the last "
            f"{MOST_TRACES:,} write requests until it is restarted. Repeat the request to trace it."
        )
    return path
