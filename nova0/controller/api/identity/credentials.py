"""Credentials: EC2 keys, seeds of TOTP and other secrets that their user can read again; and signed requests."""

from __future__ import annotations

import secrets
import uuid
from collections.abc import Callable
from contextlib import suppress
from typing import Any

import msgspec
from msgspec.structs import replace

from nova0.controller import errors
from nova0.controller.api import authentication
from nova0.controller.api import validation as v
from nova0.controller.api.identity import access, attributes, auth, projects, users
from nova0.controller.api.identity.listing import REFERENCE, collection, filters, matching
from nova0.controller.api.identity.rows import missing, room_for_one, saved
from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.db.identity_tables import CredentialRow, UserRow
from nova0.controller.identity import credentials, login, signatures
from nova0.controller.identity.tokens import TokenInvalid, mark_of
from nova0.system import cooperative

CREDENTIALS_MOST = 64  # of one user
_FIELDS = {
    "user_id": v.NAME,
    "project_id": REFERENCE,
    "type": v.NAME,
    "blob": {"type": "string", "maxLength": 8192},
}
_CREATE = v.wrapped("credential", _FIELDS, ["user_id", "type", "blob"], extra=True)
_UPDATE = v.wrapped("credential", _FIELDS, extra=True)
_TEXTS = v.or_null(v.mapping(v.LONG_TEXT))
_SIGNED = {"access": v.NAME, "signature": v.NAME}
_REQUEST = {
    "host": v.TEXT,
    "verb": v.TEXT,
    "path": v.LONG_TEXT,
    "params": _TEXTS,
    "headers": _TEXTS,
    "body_hash": v.or_null(v.TEXT),
}
_EC2_TOKEN = v.wrapped("credentials", _SIGNED | _REQUEST, list(_SIGNED), extra=True)
_S3_TOKEN = v.wrapped("credentials", _SIGNED | {"token": v.LONG_TEXT}, [*_SIGNED, "token"], extra=True)


def _is_admin(request: Request) -> bool:
    """By its own roles: no policy_file makes anybody one here."""
    return "admin" in request.who.effective_roles


def _may(request: Request, action: str, user_id: str | None) -> None:
    """Their user by a token of its own, and an administrator. No reader: who reads one logs in with it."""
    if not _is_admin(request):
        access.not_delegated(request, action)
        if user_id != request.context.user_id:
            access.refuse(action)


def _get(request: Request, action: str, id: str) -> CredentialRow:
    """Inside a store closure."""
    row = CredentialRow.one("id", id)
    _may(request, action, row.user_id if row else request.context.user_id)
    return row or missing("credential", id)


def _blob(request: Request, row: CredentialRow) -> str | None:
    return authentication.vault(request).blobs([row])[0]


def _view(request: Request, row: CredentialRow) -> dict[str, Any]:
    shown = {key: getattr(row, key) for key in ("id", "user_id", "project_id", "type")}
    return (
        row.extra | shown | {"blob": _blob(request, row), "links": {"self": f"{request.prefix}/credentials/{row.id}"}}
    )


def _listed(request: Request, **columns: Any) -> list[CredentialRow]:
    return request.store.read(lambda: list(CredentialRow.select().filter(**columns).order_by(CredentialRow.id)))


def _id_for(wanted: dict[str, Any]) -> str | None:
    """That which its blob gives an EC2 key. ApiError 400 for a blob that can't be used as its type says."""
    try:
        if wanted["type"] == "totp":
            credentials.totp_seed(wanted["blob"])
        if wanted["type"] != "ec2":
            return None
        key = credentials.ec2_key(wanted["blob"])
    except ValueError as error:
        raise errors.BadRequest(f"credential.blob: {error}.") from None
    if not wanted.get("project_id"):
        raise errors.BadRequest("credential.project_id is required for an EC2 credential.")
    return credentials.ec2_id(key.access)


def _make(request: Request, wanted: dict[str, Any]) -> CredentialRow:
    _may(request, "create_credential", wanted["user_id"])
    id, sealed = _id_for(wanted) or uuid.uuid4().hex, authentication.vault(request).sealed(wanted["blob"])

    def closure() -> CredentialRow:
        user = users.get(wanted["user_id"])
        row = CredentialRow(id=id, user_id=user.id, series=user.token_series, type=wanted["type"], sealed=sealed)
        row.project_id = projects.get(wanted["project_id"]).id if wanted.get("project_id") else None
        room_for_one(CredentialRow.user_id, row.user_id, CREDENTIALS_MOST, "credentials")
        attributes.take(row, "credential", wanted, _FIELDS, most_bytes=1024)
        return saved(row, "credential", id, new=True)

    return request.store.write(closure)


@route("POST", "/credentials", needs="any", success=201, body=_CREATE)
def create(request: Request) -> dict[str, Any]:
    return {"credential": _view(request, _make(request, request.body["credential"]))}


@route("GET", "/credentials", needs="any", query=filters("user_id", "type"))
def index(request: Request) -> dict[str, Any]:
    asked = {key: request.query.get(key) for key in ("user_id", "type") if key in request.query}
    if not _is_admin(request):
        _may(request, "list_credentials", asked.setdefault("user_id", request.context.user_id))
    views = list(cooperative.each(lambda row: _view(request, row), _listed(request, **asked)))
    return collection(request, "credentials", matching(request, views))


@route("GET", "/credentials/<id>", needs="any")
def show(request: Request, id: str) -> dict[str, Any]:
    return {"credential": _view(request, request.store.read(lambda: _get(request, "get_credential", id)))}


@route("PATCH", "/credentials/<id>", needs="any", body=_UPDATE)
def update(request: Request, id: str) -> dict[str, Any]:
    """Its blob and attributes. An EC2 key is found by the access id that it was made with, as in Keystone."""
    wanted, before = request.body["credential"], request.store.read(lambda: _get(request, "update_credential", id))
    fixed = {key: getattr(before, key) for key in ("user_id", "project_id", "type")}
    for key, value in fixed.items():
        if wanted.get(key, value) != value:
            raise errors.BadRequest(f"credential.{key} can't be changed: create a new credential.")
    sealed = None
    if "blob" in wanted:
        _id_for(wanted | fixed)
        sealed = authentication.vault(request).sealed(wanted["blob"])

    def closure() -> CredentialRow:
        row = _get(request, "update_credential", id)
        row.sealed = sealed or row.sealed
        attributes.take(row, "credential", wanted, _FIELDS, most_bytes=1024)
        return saved(row, "credential", id)

    return {"credential": _view(request, request.store.write(closure))}


@route("DELETE", "/credentials/<id>", needs="any", success=204)
def delete(request: Request, id: str) -> None:
    request.store.write(lambda: _get(request, "delete_credential", id).delete_instance())


def _ec2_view(request: Request, row: CredentialRow) -> dict[str, Any]:
    blob = _blob(request, row)
    key = msgspec.to_builtins(credentials.ec2_key(blob)) if blob else {"access": None, "secret": None}
    link = f"{request.prefix}/users/{row.user_id}/credentials/OS-EC2/{key['access']}"
    return {**key, "user_id": row.user_id, "tenant_id": row.project_id, "trust_id": None, "links": {"self": link}}


def _get_ec2(request: Request, action: str, user_id: str, access_id: str) -> CredentialRow:
    """Inside a store closure."""
    _may(request, action, user_id)
    row = CredentialRow.get_or_none(id=credentials.ec2_id(access_id), user_id=user_id, type="ec2")
    return row or missing("credential", access_id)


@route(
    "POST",
    "/users/<user_id>/credentials/OS-EC2",
    needs="any",
    success=201,
    body=v.obj({"tenant_id": v.NAME}, ["tenant_id"], extra=True),
)
def create_ec2(request: Request, user_id: str) -> dict[str, Any]:
    blob = msgspec.json.encode(credentials.Ec2Key(secrets.token_hex(16), secrets.token_hex(16))).decode()
    row = _make(request, {"user_id": user_id, "project_id": request.body["tenant_id"], "type": "ec2", "blob": blob})
    return {"credential": _ec2_view(request, row)}


@route("GET", "/users/<user_id>/credentials/OS-EC2", needs="any")
def list_ec2(request: Request, user_id: str) -> dict[str, Any]:
    _may(request, "ec2_list_credentials", user_id)
    request.store.read(lambda: users.get(user_id))
    rows = _listed(request, user_id=user_id, type="ec2")
    return collection(request, "credentials", [_ec2_view(request, row) for row in rows])


@route("GET", "/users/<user_id>/credentials/OS-EC2/<id>", needs="any")
def show_ec2(request: Request, user_id: str, id: str) -> dict[str, Any]:
    row = request.store.read(lambda: _get_ec2(request, "ec2_get_credential", user_id, id))
    return {"credential": _ec2_view(request, row)}


@route("DELETE", "/users/<user_id>/credentials/OS-EC2/<id>", needs="any", success=204)
def delete_ec2(request: Request, user_id: str, id: str) -> None:
    request.store.write(lambda: _get_ec2(request, "ec2_delete_credential", user_id, id).delete_instance())


def _signed_in(request: Request, is_signed_with: Callable[[str], bool]) -> tuple[str, dict[str, Any]]:
    """A token for the key that the body names, and its view. ApiError 401."""

    def closure() -> tuple[CredentialRow, UserRow] | None:
        row = CredentialRow.get_or_none(id=credentials.ec2_id(request.body["credentials"]["access"]), type="ec2")
        return (row, users.get(row.user_id)) if row else None

    found = request.store.read(closure)
    if found and (blob := _blob(request, found[0])) and is_signed_with(credentials.ec2_key(blob).secret):
        claims = login.fresh(request.store, found[1], "ec2credential", str(found[0].project_id))
        with suppress(TokenInvalid):
            claims = replace(claims, ec2_credential_id=found[0].id, source_mark=mark_of(found[0]))
            text, identity = request.services.tokens.issue(claims)
            return text, auth.view(request, identity)
    raise authentication.unauthorized(
        request.services.public_url, "The signature is incorrect or expired, or the access key is invalid."
    )


@route("POST", "/ec2tokens", needs="service", body=_EC2_TOKEN)
def ec2_token(request: Request) -> Answer:
    """For a service that was sent a signed request. For nobody else: a signature that was seen would be a log-in."""
    given = {key: value for key, value in request.body["credentials"].items() if value is not None}
    signed = msgspec.convert(given, signatures.Signed)
    text, shown = _signed_in(request, lambda secret: signatures.is_ec2(signed, secret))
    return Answer(shown, headers={"X-Subject-Token": text})


@route("POST", "/s3tokens", needs="service", body=_S3_TOKEN)
def s3_token(request: Request) -> dict[str, Any]:
    """Tells who has signed, and gives no token."""
    signed = request.body["credentials"]
    return _signed_in(request, lambda secret: signatures.is_s3(signed["token"], signed["signature"], secret))[1]
