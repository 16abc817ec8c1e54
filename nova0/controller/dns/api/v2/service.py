"""Applies the headers with which an administrator selects projects, and validates the IDs in a path."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import Any

from oslo_utils import strutils, uuidutils

from nova0.controller.api.request import Request
from nova0.controller.api.resource import Route
from nova0.controller.api.service import Service
from nova0.controller.errors import BadRequest, Forbidden


class DnsService(Service):
    def __call__(self, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        """As in Designate, a body without a Content-Type is JSON."""
        environ["CONTENT_TYPE"] = environ.get("CONTENT_TYPE") or "application/json"
        return super().__call__(environ, start_response)

    def _call(self, chosen: Route, request: Request, params: dict[str, str]) -> Any:
        """As in Designate, an administrator sees only one project unless the request asks for all."""
        context, sees_all = request.context, is_set(request, "X-Auth-All-Projects")
        sees_all |= strutils.bool_from_string(request.query.get("all_projects"))
        project_id = request.header("X-Auth-Sudo-Project-ID") or request.header("X-Auth-Sudo-Tenant-ID")
        if (sees_all or project_id or is_set(request, "X-Designate-Edit-Managed-Records")) and not context.is_admin:
            raise Forbidden("The headers for other projects and for managed records need the admin role.")
        if project_id and not re.fullmatch("[A-Za-z0-9][A-Za-z0-9-]{0,63}", project_id):
            raise BadRequest("X-Auth-Sudo-Project-ID is not a project's ID.")
        for name, value in params.items():
            if name.endswith("_id") and name != "project_id" and not uuidutils.is_uuid_like(value):
                raise BadRequest(f"Invalid UUID {name}: {value[:80]}", "invalid_uuid")
        roles = context.roles if sees_all or chosen.needs == "admin" else context.roles - {"admin"}
        request.context = replace(context, project_id=project_id or context.project_id, roles=roles)
        return super()._call(chosen, request, params)


def is_set(request: Request, header: str) -> bool:
    return bool(strutils.bool_from_string(request.header(header)))
