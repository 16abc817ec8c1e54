"""Verifies a provider's tokens, and turns their claims into a profile."""

from __future__ import annotations

import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any

from authlib.oidc.core import CodeIDToken
from joserfc import errors, jws, jwt

from nova0.controller.federation.backend import Profile, printable
from nova0.controller.federation.oidc.client import MAX_SKEW_S, Client, Settings, Tokens
from nova0.controller.federation.oidc.transport import Rejected

Claims = dict[str, Any]
ALGORITHMS = (*(f"{family}{bits}" for family in ("RS", "PS", "ES") for bits in (256, 384, 512)), "EdDSA", "Ed25519")
_REGISTRY = jws.JWSRegistry(algorithms=ALGORITHMS, strict_check_header=False)
_MALFORMED = (errors.JoseError, ValueError, TypeError, KeyError, OverflowError, RecursionError)


class Invalid(Exception):
    """A token or a sign-in is not acceptable. The message is a clause that says why."""


def of_grant(client: Client, tokens: Tokens, *, nonce: str = "", subject: str = "") -> Claims:
    """Return the claims for a token response. Only a refresh, which passes its `subject`, may lack an ID token."""
    sources, groups = [], client.settings.groups_claim
    if tokens.id_token:
        token, client_id = _verify(client, tokens.id_token), client.settings.client_id
        expected = {"client_id": client_id, "nonce": nonce}
        with _explained():
            CodeIDToken(token.claims, token.header, {"aud": {"value": client_id}}, expected).validate(leeway=MAX_SKEW_S)
        sources.append(token.claims)
    elif not subject:
        raise Invalid("the provider sent no ID token, so the client may lack the scope openid")
    sources.append(client.userinfo(tokens.access_token))
    if all(_find(one, groups) is None for one in sources):  # By default, only Keycloak's access tokens have its roles.
        with suppress(Invalid):
            access = _verify(client, tokens.access_token, may_refetch=False).claims
            if _find(access, groups) is not None:
                sources.insert(0, access)
    return _merge(subject or sources[0]["sub"], *sources)


def of_bearer(client: Client, text: str) -> Claims:
    """Return the claims for an access token or ID token that a user's program has obtained."""
    is_jwt = text.startswith("ey") and text.count(".") == 2
    claims = _verify(client, text).claims if is_jwt else _introspect(client, text)
    kinds = {str(claims.get(key)).lower() for key in ("typ", "token_type", "token_use")}
    if "events" in claims or kinds & {"refresh", "refresh_token", "offline"}:
        raise Invalid("the token is neither an access token nor an ID token")
    _check_audience(client.settings, claims)
    scopes = " ".join(_strings(claims.get("scope") or claims.get("scp"))).split()
    if "openid" not in scopes or claims["sub"] == claims.get("client_id"):  # The provider has no user information.
        return claims
    try:
        return _merge(claims["sub"], claims, client.userinfo(text)) | {"iat": claims["iat"]}
    except Rejected as error:
        raise Invalid(f"the provider no longer accepts the token ({error.cause})") from None


def profile(settings: Settings, claims: Claims, *, protocol_id: str, as_of: float, refresh_token: str = "") -> Profile:
    groups, hint = _find(claims, settings.groups_claim), ""
    if groups is None and (claims.get("hasgroups") or settings.groups_claim in _strings(claims.get("_claim_names"))):
        hint = "The provider omitted the groups (group overage). It must send only those assigned to the application."
    elif groups is None:
        received = printable(", ".join(sorted(claims)), 500)
        hint = f"The groups claim {settings.groups_claim!r} is missing; the provider sent the claims {received}."
    return Profile(
        subject=claims["sub"],
        name=_first(claims, settings.name_claim, "email", "username", "sub"),
        email=_first(claims, "email"),
        groups=tuple(_strings(groups)),
        as_of=as_of,
        claims=claims,
        protocol_id=protocol_id,
        refresh_token=refresh_token,
        hint=hint,
    )


def _verify(client: Client, text: str, *, may_refetch: bool = True) -> jwt.Token:
    """Verify the signature, issuer and lifetime of a JWT."""
    with _explained():
        if text.count(".") == 4:
            raise Invalid("the token is encrypted, which nova0 does not support")
        if (algorithm := jws.extract_compact(text.encode()).headers()["alg"]) not in ALGORITHMS:
            raise Invalid(f"the token's algorithm {printable(str(algorithm))} is not allowed; use RS256, for example")
        try:
            token = jwt.decode(text, client.discover()[1], registry=_REGISTRY)
        except (errors.InvalidKeyIdError, errors.BadSignatureError):  # The provider may have rotated its keys.
            token = jwt.decode(text, client.discover(refetch=may_refetch)[1], registry=_REGISTRY)
    _check(client, token.claims)
    return token


def _introspect(client: Client, text: str) -> Claims:
    claims, now = client.introspect(text), time.time()
    if not claims:
        raise Invalid("the token is not a JWT, and the provider has no introspection endpoint; send the ID token")
    if claims.get("active") is not True:
        raise Invalid("the provider reports that the token is not active")
    claims = {"iss": client.issuer, "iat": now, "exp": now} | claims  # These fields are optional.
    _check(client, claims)
    return claims


def _check(client: Client, claims: Claims) -> None:
    if claims.get("iss") != client.issuer:
        raise Invalid(f"the token's issuer is {printable(str(claims.get('iss')))!r}, not {client.issuer!r}")
    if not isinstance(claims.get("sub"), str):
        raise Invalid("the token has no subject")
    with _explained():
        jwt.JWTClaimsRegistry(leeway=MAX_SKEW_S, exp={"essential": True}, iat={"essential": True}).validate(claims)


def _check_audience(settings: Settings, claims: Claims) -> None:
    """Accept tokens that were issued to this cloud's client, or to a configured client or audience.

    The client matters more than `aud`. Providers put unrelated values there, or every client in which a user has roles.
    """
    audiences, party = _strings(claims.get("aud")), _first(claims, "azp", "client_id", "cid", "appid")
    clients = [party] if party else audiences
    if clients != [settings.client_id] and set(settings.audiences).isdisjoint([*clients, *audiences]):
        raise Invalid(
            f"the token was issued to another client or audience ({printable(', '.join(clients)) or 'none'}); "
            "an administrator can allow it with `nova0 sso add NAME --audience AUDIENCE`"
        )


@contextmanager
def _explained() -> Iterator[None]:
    """Turn the errors of the libraries into Invalid."""
    try:
        yield
    except (errors.InvalidKeyIdError, errors.BadSignatureError):
        raise Invalid("the token's signature matches none of the provider's keys") from None
    except errors.ExpiredTokenError:
        raise Invalid("the token has expired; if it is new, the cause is clock skew") from None
    except errors.ClaimError as error:
        if error.claim in ("iat", "nbf") and not isinstance(error, errors.MissingClaimError):
            raise Invalid("the token is not valid yet, which indicates clock skew") from None
        raise Invalid(f"the token's claim {error.claim!r} is wrong or missing") from None
    except _MALFORMED:
        raise Invalid("the token is malformed") from None


def _merge(subject: str, *sources: Claims) -> Claims:
    if not any(sources) or any(one.get("sub") != subject for one in sources if one):
        raise Invalid("the provider's response has another subject, or none")
    return {key: value for one in sources for key, value in one.items()}


def _find(claims: Any, path: str) -> Any:
    """Return a claim, or None. Dots separate the levels of a nested claim, and can also be part of a name."""
    if not isinstance(claims, dict):
        return None
    nested = (_find(claims[key], path[len(key) + 1 :]) for key in claims if path.startswith(f"{key}."))
    return claims.get(path, next((one for one in nested if one is not None), None))


def _strings(value: Any) -> list[str]:
    """Return the strings of a list, the keys of an object, or a single string."""
    return [one for one in (value if isinstance(value, list | dict) else [value]) if one and isinstance(one, str)]


def _first(claims: Claims, *paths: str) -> str:
    return next((one for path in paths for one in _strings(_find(claims, path))), "")
