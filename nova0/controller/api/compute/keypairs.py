"""Key pairs: they belong to a user, not to a project. Making one (the private half shown once) ends at 2.91."""

from __future__ import annotations

from typing import Any

from nova0.controller.api import paging
from nova0.controller.api.compute.views import times
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.compute import keypairs
from nova0.controller.compute.service import keypairs as service
from nova0.controller.db.compute_tables import KeypairRow
from nova0.controller.formats import validation as v

_NAME = {**v.TITLE, "pattern": r"[a-zA-Z0-9 _-]*"}
_NAME_2_92 = {**v.TITLE, "pattern": r"[a-zA-Z0-9 @._-]*"}
_KEY = {"type": "string", "maxLength": 16384}
_FIELDS: dict[str, Any] = {"name": _NAME, "public_key": _KEY}
_TYPED = _FIELDS | {"type": {"type": "string", "enum": ["ssh", "x509"]}}
_OWNED = _TYPED | {"user_id": v.NAME | {"minLength": 0}}
_CREATE = {
    "2.1": v.wrapped("keypair", _FIELDS, ["name"]),
    "2.2": v.wrapped("keypair", _TYPED, ["name"]),
    "2.10": v.wrapped("keypair", _OWNED, ["name"]),
    "2.92": v.wrapped("keypair", _OWNED | {"name": _NAME_2_92}, ["name", "public_key"]),
}
_USER = {"user_id": v.TEXT}
_QUERY = {"2.1": {}, "2.10": _USER, "2.35": _USER | paging.QUERY}
_QUERY_ONE = {"2.1": {}, "2.10": _USER}


@route("GET", "/os-keypairs", needs="any", query=_QUERY, query_strict="2.75", returns={"keypairs": [{"keypair": dict}]})
def listed(request: Request) -> dict[str, Any]:
    user_id = service.owner(request, request.query.get("user_id"))
    if not request.at_least("2.35"):
        rows, _ = request.store.read(lambda: keypairs.listed(user_id))
        return {"keypairs": [{"keypair": _brief(request, row)} for row in rows]}
    limit = paging.limit_of(request.query)
    page, more = request.store.read(lambda: keypairs.listed(user_id, request.query.get("marker"), limit))
    last = page[-1].name if page else ""
    return {"keypairs": [{"keypair": _brief(request, row)} for row in page]} | paging.compute_links(
        request, "keypairs", page, limit, more, last
    )


@route("POST", "/os-keypairs", needs="any", success={"2.1": 200, "2.2": 201}, body=_CREATE, returns={"keypair": object})
def create(request: Request) -> dict[str, Any]:
    wanted = request.body["keypair"]
    row, private = service.create(
        request,
        wanted["name"].strip(),
        wanted.get("public_key"),
        kind=wanted.get("type", "ssh"),
        user_id=wanted.get("user_id"),
    )
    view = _brief(request, row) | {"user_id": row.user_id}
    if private is not None:
        view["private_key"] = private
    return {"keypair": view}


@route("GET", "/os-keypairs/<name>", needs="any", query=_QUERY_ONE, query_strict="2.75", returns={"keypair": object})
def show(request: Request, name: str) -> dict[str, Any]:
    row = service.get(request, name, request.query.get("user_id"))
    view = _brief(request, row) | {
        "user_id": row.user_id,
        "created_at": times.micro(row.created_at),
        "updated_at": None,
        "deleted_at": None,
        "deleted": False,
        "id": row.id,
    }
    return {"keypair": view}


@route("DELETE", "/os-keypairs/<name>", needs="any", success={"2.1": 202, "2.2": 204}, query=_QUERY_ONE,
       query_strict="2.75")  # fmt: skip
def delete(request: Request, name: str) -> None:
    service.delete(request, name, request.query.get("user_id"))


def _brief(request: Request, row: KeypairRow) -> dict[str, Any]:
    view = {"name": row.name, "public_key": row.public_key, "fingerprint": row.fingerprint}
    return view | {"type": row.type} if request.at_least("2.2") else view
