"""Giving and taking roles: of a user or a group, on a project, a domain or the system, or inherited by all below."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from nova0.controller.api.identity import roles
from nova0.controller.api.identity.listing import collection
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.identity.service import grants as service

_LINKS_RESPONSE = {"links": {"self": object, "previous": None, "next": object}}


def _routes(method: str, role_id: str, **how: Any) -> Callable[[Callable[..., Any]], Callable[..., Any]]:
    """One for each kind of actor and of target."""

    def mark(function: Callable[..., Any]) -> Callable[..., Any]:
        for actor in ("user", "group"):
            for target, inherited in (("system", 0), ("project", 0), ("domain", 0), ("project", 1), ("domain", 1)):
                pattern = service.Grant(
                    actor_type=actor,
                    actor_id=f"<{actor}_id>",
                    target_type=target,
                    target_id="<target_id>",
                    inherited=bool(inherited),
                )
                route(method, service.path_of(pattern, role_id), **how)(function)
        return function

    return mark


def _parse(request: Request, ids: dict[str, str]) -> service.Grant:
    actor_type = "user" if "user_id" in ids else "group"
    return service.Grant(
        actor_type=actor_type,
        actor_id=ids[f"{actor_type}_id"],
        target_type=request.path.removeprefix("/OS-INHERIT").split("/")[1].removesuffix("s"),
        target_id=ids.get("target_id", "all"),
        inherited=request.path.startswith("/OS-INHERIT"),
    )


@_routes("GET", "", needs="reader", returns=_LINKS_RESPONSE)
def index(request: Request, **ids: str) -> dict[str, Any]:
    rows = service.list_roles(request, _parse(request, ids))
    return collection(request, "roles", [roles.view(request, row) for row in rows])


@_routes("GET", "<role_id>", needs="reader", success=204)
def check(request: Request, **ids: str) -> None:
    service.get(request, _parse(request, ids), ids["role_id"])


@_routes("PUT", "<role_id>", needs="manager", success=204)
def grant(request: Request, **ids: str) -> None:
    service.create(request, _parse(request, ids), ids["role_id"])


@_routes("DELETE", "<role_id>", needs="manager", success=204)
def revoke(request: Request, **ids: str) -> None:
    service.delete(request, _parse(request, ids), ids["role_id"])
