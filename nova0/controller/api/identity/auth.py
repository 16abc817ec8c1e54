"""auth/*: tokens are given, shown and taken back here; the catalog and where one may go with a token."""

from __future__ import annotations

from functools import partial
from typing import Any

from nova0.controller import errors
from nova0.controller.api import authentication
from nova0.controller.api.http.bodies import JSON_MOST_BYTES
from nova0.controller.api.identity import domains, projects
from nova0.controller.api.identity.listing import collection
from nova0.controller.api.request import Answer, Request
from nova0.controller.api.resource import route
from nova0.controller.auth.tokens import Identity
from nova0.controller.formats import validation as v
from nova0.controller.formats.times import iso_micro_z
from nova0.controller.identity import passwords
from nova0.controller.identity.attributes import format_expiry
from nova0.controller.identity.login import METHODS, RECEIPT_S, TRUST, MoreProofNeeded
from nova0.controller.identity.service import tokens as service
from nova0.controller.identity.service.domains import find as find_domain

_TEXT = {"type": "string", "minLength": 1, "maxLength": 4096}
_ID_OR_NAME = {"id": v.LONG_TEXT, "name": v.LONG_TEXT}  # An empty value counts as not given.
_REF = v.obj(_ID_OR_NAME, extra=True)
_PASSWORD = v.secret({"type": "string", "maxLength": JSON_MOST_BYTES})  # An overlong password is a wrong one.
_USER = v.obj(_ID_OR_NAME | {"password": _PASSWORD, "domain": _REF}, extra=True)
_WITH_PASSCODE = v.obj(_ID_OR_NAME | {"passcode": v.secret(_TEXT), "domain": _REF}, ["passcode"], extra=True)
_UNBUILT = ["external", "kerberos", "mapped", "oauth1", "openid", "saml2"]
_RECEIPT = "Openstack-Auth-Receipt"
_AUTH = v.obj(
    {
        "auth": v.obj(
            {
                "identity": v.obj(
                    {
                        "methods": {
                            "type": "array",
                            "minItems": 1,
                            "maxItems": len(METHODS),
                            "uniqueItems": True,
                            "items": {"enum": [*METHODS, *_UNBUILT]},
                        },
                        "password": v.obj({"user": _USER}, ["user"], extra=True),
                        "totp": v.obj({"user": _WITH_PASSCODE}, ["user"], extra=True),
                        "token": v.obj({"id": v.secret(_TEXT)}, ["id"], extra=True),
                        "application_credential": v.obj(
                            _ID_OR_NAME | {"secret": v.secret(_TEXT), "user": _USER}, ["secret"], extra=True
                        ),
                    },
                    ["methods"],
                    extra=True,
                ),
                "scope": {
                    "anyOf": [
                        {"const": "unscoped"},
                        v.obj({"unscoped": v.obj({}, extra=True)}, ["unscoped"]),
                        v.obj({"project": v.obj(_ID_OR_NAME | {"domain": _REF}, extra=True)}, ["project"]),
                        v.obj({TRUST: v.obj({"id": _TEXT}, ["id"], extra=True)}, [TRUST]),
                        v.obj({"domain": _REF}, ["domain"]),
                        v.obj({"system": v.obj({"all": {"const": True}}, ["all"])}, ["system"]),
                    ]
                },
            },
            ["identity"],
            extra=True,
        )
    },
    ["auth"],
    extra=True,
)
_NOCATALOG = {"nocatalog": v.TEXT}
_ISSUE_RESPONSE = {201: {"token": dict}, 401: {"receipt": dict, "required_auth_methods": list}}
_SHOW_CATALOG_RESPONSE = {"catalog": object, "links": {"self": str, "previous": None, "next": None}}
_LINKS_RESPONSE = {"links": {"self": object, "previous": None, "next": object}}


def view(request: Request, identity: Identity, *, with_catalog: bool = True) -> dict[str, Any]:
    """The body of a token."""
    claims = identity.claims
    token: dict[str, Any] = {
        "methods": claims.methods,
        "user": {
            "id": identity.user_id,
            "name": identity.user_name,
            "domain": dict(zip(("id", "name"), identity.user_domain, strict=True)),
            "password_expires_at": format_expiry(identity.password_expires_at),
        },
        "audit_ids": claims.audit_ids,
        "expires_at": iso_micro_z(claims.expires_at),
        "issued_at": iso_micro_z(claims.issued_at),
    }
    if identity.project_id and identity.project_domain:
        token["project"] = {
            "id": identity.project_id,
            "name": identity.project_name,
            "domain": dict(zip(("id", "name"), identity.project_domain, strict=True)),
        }
        token["is_domain"] = False
    elif identity.domain:
        token["domain"] = dict(zip(("id", "name"), identity.domain, strict=True))
    elif identity.system:
        token["system"] = {"all": True}
    if claims.scope:
        token["roles"] = [{"id": id, "name": name} for id, name in identity.roles]
        if with_catalog:
            token["catalog"] = service.catalog_of(request, identity)
    if "openid" in claims.methods and not identity.trust:
        from nova0.controller.federation import accounts

        token["user"] |= request.store.read(lambda: accounts.for_token(identity.user_id))
    if credential := identity.credential:
        shown = {"id": credential.id, "name": credential.name, "restricted": not credential.unrestricted}
        token["application_credential"] = shown | (
            {"access_rules": rules} if (rules := credential.access_rules) else {}
        )
    if trust := identity.trust:
        parties = {"trustor_user": {"id": trust.trustor_user_id}, "trustee_user": {"id": trust.trustee_user_id}}
        token[TRUST] = {"id": trust.id, "impersonation": trust.impersonation} | parties
    return {"token": token}


_NAMED: dict[str, Any] = {"id": None, "name": None}
_NAMED_IN_DOMAIN = _NAMED | {"domain": _NAMED}
_IDENTITY = {
    "methods": None,
    "password": {"user": _NAMED_IN_DOMAIN | {"password": None}},
    "totp": {"user": _NAMED_IN_DOMAIN | {"passcode": None}},
    "token": {"id": None},
    "application_credential": _NAMED | {"secret": None, "user": _NAMED_IN_DOMAIN},
}
_SCOPE = {"project": _NAMED_IN_DOMAIN, "domain": _NAMED, "system": {"all": None}, TRUST: {"id": None}}


def _essential(auth: dict[str, Any]) -> dict[str, Any]:
    """What a log-in looks at, without what else was sent."""
    found: dict[str, Any] = {"identity": _shaped(auth["identity"], _IDENTITY)}
    if "scope" in auth:
        scope = auth["scope"]
        unscoped = scope == "unscoped" or "unscoped" in scope
        found["scope"] = "unscoped" if unscoped else _shaped(scope, _SCOPE)
    return found


def _shaped(value: dict[str, Any], shape: dict[str, Any]) -> dict[str, Any]:
    found: dict[str, Any] = {}
    for key, inner in shape.items():
        held = value.get(key)
        if isinstance(held, dict) and inner:
            found[key] = _shaped(held, inner)
        elif isinstance(held, str):
            found[key] = held[: passwords.MOST_LENGTH + 1]  # one more is too long as well
        elif held is not None and not isinstance(held, dict):
            found[key] = held
    return found


@route(
    "POST",
    "/auth/tokens",
    needs="public",
    success=201,
    body=_AUTH,
    query=_NOCATALOG,
    also=(501,),
    returns=_ISSUE_RESPONSE,
)
def issue(request: Request) -> Answer:
    auth = _essential(request.body["auth"])
    request.body.clear()  # the log-in may have to wait, and shall hold little
    for method in auth["identity"]["methods"]:
        if method in _UNBUILT:
            raise errors.Unimplemented(
                f"nova0 does not support the authentication method {method}: use one of {', '.join(METHODS)}."
            )
        if method not in auth["identity"]:
            raise errors.BadRequest(f"auth.identity.{method} is required, because it is listed in methods.")
    try:
        text, identity = service.issue(
            request,
            auth,
            judge=partial(authentication.judged, request),
            receipt=request.header(_RECEIPT),
            address=request.environ.get("REMOTE_ADDR", "-"),
        )
    except MoreProofNeeded as needed:
        return _receipt(request, needed)
    body = view(request, identity, with_catalog="nocatalog" not in request.query)
    return Answer(body, headers={"X-Subject-Token": text, "Vary": "X-Auth-Token"})


def _receipt(request: Request, needed: MoreProofNeeded) -> Answer:
    receipt, user = needed.receipt, needed.user
    domain = request.store.read(lambda: find_domain(user.domain_id))
    shown = {
        "methods": receipt.proved,
        "user": {"id": user.id, "name": user.name, "domain": {"id": domain.id, "name": domain.name}},
        "issued_at": iso_micro_z(receipt.issued_at),
        "expires_at": iso_micro_z(receipt.issued_at + RECEIPT_S),
    }
    headers = {_RECEIPT: request.services.tokens.sealed(receipt)}
    return Answer({"receipt": shown, "required_auth_methods": needed.rules}, status=401, headers=headers)


def _subject(request: Request) -> str:
    text = request.header("X-Subject-Token")
    if not text:
        raise errors.BadRequest("The header X-Subject-Token is missing.")
    return text


@route("GET", "/auth/tokens", needs="any", query=_NOCATALOG | {"allow_expired": v.TEXT})
def check(request: Request) -> Answer:
    text = _subject(request)
    identity = service.validate(
        request, text, enforces_access_rules=bool(request.header("OpenStack-Identity-Access-Rules"))
    )
    body = view(request, identity, with_catalog="nocatalog" not in request.query)
    return Answer(body, headers={"X-Subject-Token": text, "Vary": "X-Auth-Token"})


@route("DELETE", "/auth/tokens", needs="any", success=204)
def revoke(request: Request) -> None:
    service.revoke(request, _subject(request))


@route("GET", "/auth/catalog", needs="any", returns=_SHOW_CATALOG_RESPONSE)
def show_catalog(request: Request) -> dict[str, Any]:
    found = service.get_catalog(request)
    return {"catalog": found, "links": {"self": f"{request.prefix}/auth/catalog", "previous": None, "next": None}}


@route("GET", "/auth/projects", needs="any", returns=_LINKS_RESPONSE)
def my_projects(request: Request) -> dict[str, Any]:
    return collection(request, "projects", [projects.view(request, row) for row in service.available_projects(request)])


@route("GET", "/auth/domains", needs="any", returns=_LINKS_RESPONSE)
def my_domains(request: Request) -> dict[str, Any]:
    return collection(request, "domains", [domains.view(request, row) for row in service.available_domains(request)])


@route("GET", "/auth/system", needs="any", returns=_LINKS_RESPONSE)
def my_system(request: Request) -> dict[str, Any]:
    return collection(request, "system", [{"all": True}] if service.has_system_role(request) else [])
