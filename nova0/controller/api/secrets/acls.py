"""The ACLs of secrets and containers."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.api.secrets import views
from nova0.controller.formats import validation as v
from nova0.controller.secrets import acls

_USERS = {"type": "array", "maxItems": acls.MAX_USERS, "items": v.NAME}
_ACL = v.obj({"read": v.obj({"users": _USERS, "project-access": {"type": "boolean"}})})


@route("GET", "/secrets/<id>/acl")
@route("GET", "/containers/<id>/acl")
def show(request: Request, id: str) -> dict[str, Any]:
    row = views.find(request, id, "change")  # The users of an ACL do not see each other.
    if row.acl_created_at is None:
        return {"read": {"project-access": True}}
    times = {"created": views.time_of(row.acl_created_at), "updated": views.time_of(row.acl_updated_at)}
    return {"read": {"project-access": not row.is_private, "users": row.readers, **times}}


@route("PUT", "/secrets/<id>/acl", needs="member", body=_ACL)
@route("PUT", "/containers/<id>/acl", needs="member", body=_ACL)
@route("PATCH", "/secrets/<id>/acl", needs="member", body=_ACL)
@route("PATCH", "/containers/<id>/acl", needs="member", body=_ACL)
def change(request: Request, id: str) -> dict[str, Any]:
    defaults = {"users": [], "project-access": True} if request.environ["REQUEST_METHOD"] == "PUT" else {}
    read = defaults | request.body.get("read", {})
    acls.change(request, views.table_of(request), id, read.get("users"), read.get("project-access"))
    return {"acl_ref": views.url(request)}


@route("DELETE", "/secrets/<id>/acl", needs="member")
@route("DELETE", "/containers/<id>/acl", needs="member")
def delete(request: Request, id: str) -> dict[str, Any]:
    acls.delete(request, views.table_of(request), id)
    return {}  # Some clients decode the body.
