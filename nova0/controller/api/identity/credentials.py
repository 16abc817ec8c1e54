"""Credentials: EC2 keys, seeds of TOTP and other secrets that their user can read again; and signed requests."""

from __future__ import annotations

from typing import Any

import msgspec

from nova0.controller.api.identity import auth
from nova0.controller.api.identity.bodies import parse
from nova0.controller.api.identity.listing import REFERENCE, collection, filters, page
from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.db.identity_tables import CredentialRow
from nova0.controller.formats import validation as v
from nova0.controller.identity import credentials, signatures
from nova0.controller.identity.service import credentials as service

_FIELDS = {
    "user_id": v.NAME,
    "project_id": REFERENCE,
    "type": v.NAME,
    "blob": v.secret({"type": "string", "maxLength": 8192}),
}
_CREATE = v.wrapped("credential", _FIELDS, ["user_id", "type", "blob"], extra=True)
_UPDATE = v.wrapped("credential", _FIELDS, extra=True)
_TEXTS = v.secret(v.or_null(v.mapping(v.LONG_TEXT)))
_SIGNED = {"access": v.NAME, "signature": v.secret(v.NAME)}
_REQUEST = {
    "host": v.TEXT,
    "verb": v.TEXT,
    "path": v.LONG_TEXT,
    "params": _TEXTS,
    "headers": _TEXTS,
    "body_hash": v.or_null(v.TEXT),
}
_EC2_TOKEN = v.wrapped("credentials", _SIGNED | _REQUEST, list(_SIGNED), extra=True)
_S3_TOKEN = v.wrapped("credentials", _SIGNED | {"token": v.secret(v.LONG_TEXT)}, [*_SIGNED, "token"], extra=True)
_CREDENTIAL_RESPONSE = {"credential": {"blob": object, "links": {"self": str}}}
_LINKS_RESPONSE = {"links": {"self": object, "previous": None, "next": object}}
_CREATE_EC2_RESPONSE = {
    "credential": {"user_id": object, "tenant_id": object, "trust_id": None, "links": {"self": object}}
}


def _view(request: Request, row: CredentialRow) -> dict[str, Any]:
    shown = {key: getattr(row, key) for key in ("id", "user_id", "project_id", "type")}
    return (
        row.extra
        | shown
        | {"blob": service.decrypt(request, row), "links": {"self": f"{request.prefix}/credentials/{row.id}"}}
    )


@route("POST", "/credentials", needs="any", success=201, body=_CREATE, returns=_CREDENTIAL_RESPONSE)
def create(request: Request) -> dict[str, Any]:
    wanted = parse(service.NewCredential, request.body["credential"])
    return {"credential": _view(request, service.create(request, wanted))}


@route("GET", "/credentials", needs="any", query=filters("user_id", "type"), returns=_LINKS_RESPONSE)
def index(request: Request) -> dict[str, Any]:
    selected = service.search(request, user_id=request.query.get("user_id"), type=request.query.get("type"))
    return page(request, "credentials", selected, _view)


@route("GET", "/credentials/<id>", needs="any", returns=_CREDENTIAL_RESPONSE)
def show(request: Request, id: str) -> dict[str, Any]:
    return {"credential": _view(request, service.get(request, id))}


@route("PATCH", "/credentials/<id>", needs="any", body=_UPDATE, returns=_CREDENTIAL_RESPONSE)
def update(request: Request, id: str) -> dict[str, Any]:
    """Its blob and attributes. An EC2 key is found by the access id that it was made with, as in Keystone."""
    wanted = parse(service.CredentialChanges, request.body["credential"])
    return {"credential": _view(request, service.update(request, id, wanted))}


@route("DELETE", "/credentials/<id>", needs="any", success=204)
def delete(request: Request, id: str) -> None:
    service.delete(request, id)


def _ec2_view(request: Request, row: CredentialRow) -> dict[str, Any]:
    blob = service.decrypt(request, row)
    key = msgspec.to_builtins(credentials.ec2_key(blob)) if blob else {"access": None, "secret": None}
    link = f"{request.prefix}/users/{row.user_id}/credentials/OS-EC2/{key['access']}"
    return {**key, "user_id": row.user_id, "tenant_id": row.project_id, "trust_id": None, "links": {"self": link}}


@route(
    "POST",
    "/users/<user_id>/credentials/OS-EC2",
    needs="any",
    success=201,
    body=v.obj({"tenant_id": v.NAME}, ["tenant_id"], extra=True),
    returns=_CREATE_EC2_RESPONSE,
)
def create_ec2(request: Request, user_id: str) -> dict[str, Any]:
    return {"credential": _ec2_view(request, service.create_ec2(request, user_id, request.body["tenant_id"]))}


@route("GET", "/users/<user_id>/credentials/OS-EC2", needs="any", returns=_LINKS_RESPONSE)
def list_ec2(request: Request, user_id: str) -> dict[str, Any]:
    return collection(request, "credentials", [_ec2_view(request, row) for row in service.list_ec2(request, user_id)])


@route("GET", "/users/<user_id>/credentials/OS-EC2/<id>", needs="any", returns=_CREATE_EC2_RESPONSE)
def show_ec2(request: Request, user_id: str, id: str) -> dict[str, Any]:
    return {"credential": _ec2_view(request, service.get_ec2(request, user_id, id))}


@route("DELETE", "/users/<user_id>/credentials/OS-EC2/<id>", needs="any", success=204)
def delete_ec2(request: Request, user_id: str, id: str) -> None:
    service.delete_ec2(request, user_id, id)


@route("POST", "/ec2tokens", needs="service", body=_EC2_TOKEN)
def ec2_token(request: Request) -> Answer:
    """For a service that was sent a signed request. For nobody else: a signature that was seen would be a log-in."""
    given = {key: value for key, value in request.body["credentials"].items() if value is not None}
    signed = msgspec.convert(given, signatures.Signed)
    text, identity = service.authenticate_ec2(request, given["access"], signed)
    return Answer(auth.view(request, identity), headers={"X-Subject-Token": text})


@route("POST", "/s3tokens", needs="service", body=_S3_TOKEN)
def s3_token(request: Request) -> dict[str, Any]:
    """Tells who has signed, and gives no token."""
    signed = request.body["credentials"]
    return auth.view(request, service.authenticate_s3(request, signed["access"], signed["token"], signed["signature"]))
