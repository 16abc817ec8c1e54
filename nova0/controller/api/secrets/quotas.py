"""The quotas of the key manager. `size_kb` is an extension."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.api.secrets import views
from nova0.controller.errors import NotFound
from nova0.controller.formats import validation as v
from nova0.controller.quota import declared
from nova0.controller.secrets import quotas
from nova0.controller.secrets.spec import SPEC

_NAMES = {"secrets": "secrets", "containers": "secret_containers", "size_kb": "secrets_size_kb"}
_UNLIMITED = ("orders", "cas", "consumers")
_LIMIT = {"type": ["integer", "null"], "minimum": -1, "maximum": 2**31 - 1}
_UPDATE = v.wrapped(
    "project_quotas", dict.fromkeys(_NAMES, _LIMIT) | {name: v.missing(f"a quota of {name}", -1) for name in _UNLIMITED}
)


@route("GET", "/quotas")
def effective(request: Request) -> dict[str, Any]:
    return {"quotas": _view(request.store.read(lambda: declared.limits_of(SPEC, request.project_id)), -1)}


@route("GET", "/project-quotas", needs="admin", query=views.PAGE_QUERY)
def index(request: Request) -> dict[str, Any]:
    found = [{"project_id": id, "project_quotas": _view(one)} for id, one in _overrides(request).items()]
    return views.page_of_list(request, "project_quotas", found)


@route("GET", "/project-quotas/<project_id>", needs="admin")
def show(request: Request, project_id: str) -> dict[str, Any]:
    if limits := _overrides(request).get(project_id):
        return {"project_quotas": _view(limits)}
    raise NotFound(f"Project {project_id} has no quotas of its own.")


@route("PUT", "/project-quotas/<project_id>", needs="admin", success=204, body=_UPDATE)
def update(request: Request, project_id: str) -> None:
    quotas.replace(request, project_id, {name: request.body["project_quotas"].get(key) for key, name in _NAMES.items()})


@route("DELETE", "/project-quotas/<project_id>", needs="admin", success=204)
def delete(request: Request, project_id: str) -> None:
    quotas.replace(request, project_id, {})


def _overrides(request: Request) -> dict[str, dict[str, int]]:
    return request.store.read(lambda: declared.overrides(SPEC))


def _view(limits: dict[str, int], unlimited: int | None = None) -> dict[str, int | None]:
    return {key: limits.get(name) for key, name in _NAMES.items()} | dict.fromkeys(_UNLIMITED, unlimited)
