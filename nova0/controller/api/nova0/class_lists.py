"""Shows how the list of a class is read, so that the web UI uses the same parser as the command line."""

from __future__ import annotations

import base64
from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.errors import BadRequest
from nova0.controller.formats import validation as v
from nova0.controller.identity import class_list
from nova0.system import user_text
from nova0.system.threads import offload_for

_BODY = v.obj(
    {
        "text": v.secret({"type": "string", "maxLength": 65_535}),
        "file": v.secret({"type": "string", "maxLength": 110_000}),
        "user_column": {"type": "string", "maxLength": 255},
    },
    [],
)


@route("POST", "/class-lists/preview", needs="admin", body=_BODY, returns={"students": list, "notes": object})
def preview(request: Request) -> dict[str, Any]:
    """Return the students and the warnings of a class list. Nothing is created.

    The list is either `text`, or `file` with the base64 of a file in any supported encoding.
    """
    if ("text" in request.body) == ("file" in request.body):
        raise BadRequest("Give the class list as either text or file.")
    field = "file" if "file" in request.body else "text"
    try:
        given = request.body[field]
        text = user_text.decode(base64.b64decode(given, validate=True) if field == "file" else given.encode())
        parsed = offload_for(
            request.context.project_id, lambda: class_list.parse(text, user_column=request.body.get("user_column"))
        )
    except ValueError as error:
        raise BadRequest(f"{field}: {error}") from None
    return {"students": [vars(student) for student in parsed.students], "notes": parsed.notes}
