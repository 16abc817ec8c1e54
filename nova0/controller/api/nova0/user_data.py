"""Converts and checks user data, so that the web UI applies the same rules as the command line."""

from __future__ import annotations

import base64
from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.errors import BadRequest
from nova0.controller.formats import validation as v
from nova0.system import user_data
from nova0.system.threads import offload_for

_BODY = v.obj(
    {"user_data": v.secret({"type": "string", "maxLength": user_data.MAX_FILE_BYTES * 4 // 3})}, ["user_data"]
)


@route("POST", "/user-data/preview", needs="member", body=_BODY, returns={"user_data": str, "warnings": object})
def preview(request: Request) -> dict[str, Any]:
    """Return the converted user data and its warnings. The data is base64 in both directions, and is not stored."""
    try:
        prepared = offload_for(
            request.context.project_id, user_data.prepare, base64.b64decode(request.body["user_data"], validate=True)
        )
    except ValueError as error:
        raise BadRequest(f"user_data: {error}") from None
    warnings = [f"The user data {warning}." for warning in prepared.warnings]
    return {"user_data": base64.b64encode(prepared.data).decode(), "warnings": warnings}
