"""Serves the settings and the updates of OCI containers. See docs/how-to/oci-updates.md."""

from __future__ import annotations

import base64
from dataclasses import asdict
from typing import Any

from nova0.controller.api.nova0.operations import starts, view
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.compute.service import applications as service
from nova0.controller.errors import BadRequest
from nova0.controller.formats import validation as v
from nova0.controller.workflows import service as workflows
from nova0.objects import oci
from nova0.system import env_file, user_data
from nova0.system.threads import offload_for

PATH = "/servers/<server_id>/application"
_FLAG = {"type": "boolean"}
_VALUE = v.secret({"type": "string", "maxLength": user_data.MAX_BYTES})
_SETTINGS = {
    "env": v.mapping(v.or_null(_VALUE), v.NAME),
    "command": {"type": "array", "maxItems": 1024, "items": _VALUE},
    "restart": {"enum": ["no", "on-failure", "always"]},
}
_REGISTRY = {"reference": v.NAME, "username": v.TEXT, "password": v.secret({"type": "string", "maxLength": 8192})}
_UPDATE = {
    "server_id": v.UUID,
    "image_id": v.UUID,
    "with_volumes": _FLAG,
    "discard_data": _FLAG,
    "roll_back": _FLAG,
    "watch_s": {"type": "integer", "minimum": 1, "maximum": oci.MAX_WATCH_S},
}
_FILE = v.obj({"env_file": v.secret({"type": "string", "maxLength": env_file.MAX_FILE_BYTES * 4 // 3})}, ["env_file"])


@route("GET", PATH, needs="reader", also=(409,), returns={"application": object})
def show(request: Request, server_id: str) -> dict[str, Any]:
    """Return the settings of an OCI container. A hidden variable has the value null."""
    return {"application": service.get(request, server_id)._asdict()}


@route("GET", PATH + "/secrets", needs="member", sensitive=("secrets",), also=(409,), returns={"application": object})
def show_with_secrets(request: Request, server_id: str) -> dict[str, Any]:
    return {"application": service.get_with_secrets(request, server_id)._asdict()}


@route(
    "PATCH",
    PATH,
    needs="member",
    success=202,
    body=v.wrapped("application", _SETTINGS, []),
    also=(409, 501),
    returns={"is_changed": bool},
)
def change(request: Request, server_id: str) -> dict[str, Any]:
    """Change the given settings, and restart a running container. The value null removes a variable."""
    return {"is_changed": service.change(request, server_id, **request.body["application"])}


@route("POST", PATH + "/check", needs="member", body=v.obj(_REGISTRY), also=(409, 503), returns={"version": object})
def check(request: Request, server_id: str) -> dict[str, Any]:
    """Compare the container's image with its registry. The password is not kept."""
    return {"version": service.check(request, server_id, **request.body)._asdict()}


@starts(
    "/operations/update-application", needs="member", body=v.obj(_UPDATE | _REGISTRY, ["server_id"]), also=(413, 501)
)
def update(request: Request) -> dict[str, Any]:
    return {"operation": view(workflows.update_application(request, **request.body))}


@route(
    "POST",
    "/env-files/preview",
    needs="member",
    body=_FILE,
    returns={"values": object, "without_value": [str], "warnings": [str]},
)
def preview(request: Request) -> dict[str, Any]:
    """Return the variables of a file in base64, as `--env-file` reads it in an empty environment. Nothing is stored."""
    try:
        raw = base64.b64decode(request.body["env_file"], validate=True)
        return asdict(offload_for(request.context.project_id, env_file.parse, raw, {}, {}))
    except ValueError as error:
        raise BadRequest(f"env_file: {error}.") from None
