"""The routes of the notes service."""

from __future__ import annotations

from typing import Any

from nova0.controller.notes import service

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.formats import validation as v


@route(
    "POST",
    "/notes",
    needs="member",
    success=201,
    body=v.wrapped("note", {"title": v.NAME, "text": v.TEXT}, ["title", "text"]),
)
def create(request: Request) -> dict[str, Any]:
    return {"note": {"id": service.create(request, **request.body["note"]).id}}


@route("GET", "/notes", needs="reader")
def index(request: Request) -> dict[str, Any]:
    return {"notes": [{"id": row.id, "title": row.title} for row in service.of_project(request)]}


@route("GET", "/notes/<id>", needs="reader")
def show(request: Request, id: str) -> dict[str, Any]:
    row, text = service.get(request, id)
    return {"note": {"id": row.id, "title": row.title, "text": text}}


@route("DELETE", "/notes/<id>", needs="member", success=204)
def delete(request: Request, id: str) -> None:
    service.delete(request, id)
