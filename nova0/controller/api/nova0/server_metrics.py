"""What a server has used in the last hour: see docs/reference/api-extensions.md."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.formats import validation as v
from nova0.controller.servers import instances


@route("GET", "/servers/<server_id>/metrics", needs="reader", query={"live": v.BOOLEAN}, returns={"metrics": object})
def show(request: Request, server_id: str) -> dict[str, Any]:
    row = request.store.read(lambda: instances.get(server_id, request.context))
    if v.truth(request.query.get("live")):
        return {"metrics": request.services.guests.live_metrics(row.host or "", row.uuid)}
    return {"metrics": request.services.guests.metrics(row.uuid)}
