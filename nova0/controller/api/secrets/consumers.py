"""The consumers of secrets and containers."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.api.secrets import views
from nova0.controller.api.secrets.service import body_of_deletion
from nova0.controller.formats import validation as v
from nova0.controller.secrets import consumers
from nova0.controller.secrets.tables import SecretRow

_OF_SECRET, _OF_CONTAINER = (
    v.obj(dict.fromkeys(names, v.NAME), names)
    for names in (["service", "resource_type", "resource_id"], ["name", "URL"])
)


@route("GET", "/secrets/<id>/consumers", query=views.PAGE_QUERY)
@route("GET", "/containers/<id>/consumers", query=views.PAGE_QUERY)
def index(request: Request, id: str) -> dict[str, Any]:
    found = [
        one["fields"] | {"status": "ACTIVE"} | dict.fromkeys(("created", "updated"), views.time_of(one["created_at"]))
        for one in views.find(request, id).consumers
    ]
    return views.page_of_list(request, "consumers", found)


@route("POST", "/secrets/<id>/consumers", needs="member", body=_OF_SECRET)
@route("POST", "/containers/<id>/consumers", needs="member", body=_OF_CONTAINER)
def add(request: Request, id: str) -> dict[str, Any]:
    return views.view(request, consumers.add(request, views.table_of(request), id, request.body))


@route("DELETE", "/secrets/<id>/consumers", needs="member", also=(413, 415), raw=True, takes=_OF_SECRET)
@route("DELETE", "/containers/<id>/consumers", needs="member", also=(413, 415), raw=True, takes=_OF_CONTAINER)
def remove(request: Request, id: str) -> dict[str, Any]:
    table = views.table_of(request)
    fields = body_of_deletion(request, _OF_SECRET if table is SecretRow else _OF_CONTAINER)
    return views.view(request, consumers.remove(request, table, id, fields))
