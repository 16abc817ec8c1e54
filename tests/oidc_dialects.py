"""Mocks of common identity providers. Each class has the provider's differences from the standard behaviour."""

import base64
import math
import secrets
import time
from urllib.parse import parse_qsl, urlencode, urlsplit

from tests.glewlwyd import SECRET
from tests.oidc_mock import MockProvider

HOUR_S, DAY_S = 3600, 86400


def error(status, code, description=""):
    return status, {"error": code, "error_description": description}, {}


class Standard(MockProvider):
    """Authenticates its client, and has users, scopes, a device flow, and refresh tokens that rotate and expire."""

    scopes = allowed_scopes = ("openid", "profile", "email", "groups", "offline_access")
    methods = introspection_methods = ("basic", "post")
    groups_claim, groups_scope, group = "groups", "groups", "staff"
    device_path, has_device_flow = "device", True
    refresh_lifetime_s, rotates = 30 * DAY_S, True
    wrong_client, pending = error(401, "invalid_client"), error(400, "authorization_pending")
    unknown_token = removed_user = error(400, "invalid_grant")

    def __init__(self):
        super().__init__()
        self.claims, self.secret, self.removed, self.devices, self.access = {}, SECRET, set(), {}, {}
        self.metadata["scopes_supported"] = self.scopes
        self.metadata["device_authorization_endpoint"] = self.device_path and self.issuer + self.device_path
        if not self.introspection_methods:
            del self.metadata["introspection_endpoint"]

    def method_of(self, form):
        """Return how a request has authenticated, or "wrong"."""
        if form["basic"]:
            return "basic" if base64.b64decode(form["basic"]).decode() == f"nova0:{self.secret}" else "wrong"
        return {None: "none", self.secret: "post"}.get(form.get("client_secret"), "wrong")

    def refuse_client(self, form, grant):
        return self.method_of(form) not in self.methods and self.wrong_client

    def refuses_scope(self, form):
        return not set(form["scope"].split()) <= set(self.allowed_scopes)

    def is_offline(self, grant):
        return "offline_access" in grant["scope"]

    def profile(self, grant):
        groups = {self.groups_claim: [self.group]} if self.groups_scope in grant["scope"] else {}
        return {"sub": grant["sub"], "preferred_username": grant["sub"]} | groups

    def id_claims(self, grant):
        return self.profile(grant)

    def approve(self, name, url):
        query = dict(parse_qsl(urlsplit(url).query))
        if code := query.get("user_code"):
            self.grants[code] = self.devices.pop(code) | {"sub": name, "is_device": True}
            return None
        if self.refuses_scope(query):
            return self.authorization(query)[2]["Location"]
        self.grants[code := secrets.token_hex()] = query | {"sub": name}
        return f"{query['redirect_uri']}?{urlencode({'code': code, 'state': query['state']})}"

    def authorization(self, form):
        if self.refuses_scope(form):
            return 302, [], {"Location": f"{form['redirect_uri']}?error=invalid_scope&state={form['state']}"}
        return super().authorization(form)

    def device(self, form):
        if self.refuses_scope(form):
            return error(400, "invalid_scope")
        return self.refuse_client(form, {}) or self.start_device(form)

    def start_device(self, form):
        self.devices[code := secrets.token_hex(4)] = form
        return {"device_code": code, "user_code": code, "verification_uri": f"{self.issuer}?user_code={code}"}

    def token(self, form):
        key = form.get("code") or form.get("device_code") or form["refresh_token"]
        grant = self.grants.get(key, {})
        if refusal := self.refuse_client(form, grant):
            return refusal
        if not grant or grant.get("expires_at", math.inf) < time.time():
            return self.pending if key in self.devices else self.unknown_token
        if grant["sub"] in self.removed and self.removed_user:
            return self.removed_user
        self.access[access := secrets.token_hex()] = grant
        tokens = {"access_token": access, "id_token": self.jwt(nonce=grant.get("nonce"), **self.id_claims(grant))}
        grant["expires_at"] = time.time() + self.refresh_lifetime_s
        if self.rotates or "refresh_token" not in form:
            del self.grants[key]
            if self.is_offline(grant):
                self.grants[tokens.setdefault("refresh_token", secrets.token_hex())] = grant
        return tokens

    def userinfo(self, form):
        return self.profile(self.access[form["bearer"]])

    def introspection(self, form):
        return super().introspection(form) if self.method_of(form) in self.introspection_methods else self.wrong_client


class Keycloak(Standard):
    """The realm lists the scope `groups` of another application. A mapper of the client adds the claim."""

    allowed_scopes = ("openid", "profile", "email", "offline_access")
    groups_scope, group = "openid", "/staff"
    wrong_client = error(401, "unauthorized_client")


class Authentik(Standard):
    """Version 2024.10 keeps confirming a deactivated user. The device endpoint reads only the form."""

    scopes, groups_scope = ("openid", "profile", "email", "offline_access"), "profile"
    wrong_client, removed_user = error(400, "invalid_client"), None

    def device(self, form):
        return self.start_device(form) if "client_id" in form else (400, [], {})


class Authelia(Standard):
    """Version 4.39.20 limits failed token requests, and keeps confirming a deleted user, but without groups."""

    methods = introspection_methods = ("basic",)
    refresh_lifetime_s, removed_user = 1.5 * HOUR_S, None

    def __init__(self):
        super().__init__()
        # A bucket has a size, and regains one request in each period. The value is the time at which it is full again.
        self.buckets = dict.fromkeys([(30, 60), (40, 120), (50, 600), (100, HOUR_S)], 0)

    def token(self, form):
        now = time.time()
        wait_s = max(full_at - now - (size - 1) * period_s for (size, period_s), full_at in self.buckets.items())
        if wait_s > 0:
            return 429, {"error": "temporarily_unavailable"}, {"Retry-After": math.ceil(wait_s)}
        if isinstance(response := super().token(form), tuple):
            self.buckets = {bucket: max(full_at, now) + bucket[1] for bucket, full_at in self.buckets.items()}
        return response

    def id_claims(self, grant):
        return {"sub": grant["sub"]}

    def profile(self, grant):
        return self.id_claims(grant) if grant["sub"] in self.removed else super().profile(grant)


class Dex(Standard):
    """It compares the secret in a device request's form after the sign-in. Up to 2.43, a pending poll gets 401."""

    device_path, pending = "device/code", error(401, "authorization_pending")
    unknown_token, removed_user = error(400, "invalid_request"), error(500, "invalid_request")
    refresh_lifetime_s = math.inf
    device_code, introspection = Standard.start_device, MockProvider.introspection

    def refuse_client(self, form, grant):
        if "device_code" in form:
            return grant.get("client_secret") != self.secret and self.pending
        return super().refuse_client(form, grant)


class Kanidm(Standard):
    """Version 1.11 has no device flow. Its introspection authenticates the token instead of the client."""

    scopes = allowed_scopes = ("openid", "profile", "email", "groups")
    group, device_path, has_device_flow = "staff@id.example.org", None, False
    wrong_client, unknown_token = (401, [], {}), error(400, "invalid_request")
    refresh_lifetime_s = 16 * HOUR_S

    def is_offline(self, grant):
        return True

    def introspection(self, form):
        return {"active": False} if form["token"] in self.grants else self.wrong_client


class PocketId(Standard):
    """Version 2.14 answers with access_denied after a user has left the client's allowed groups."""

    introspection_methods, removed_user = ("basic",), error(403, "access_denied")


class EntraId(Standard):
    """A device sign-in is that of a public client, so its refresh must have no secret."""

    scopes = allowed_scopes = ("openid", "profile", "email", "offline_access")
    groups_scope, group = "openid", "6f1c0a52-3b7e-4d19-9c44-0e5a8b2d7f63"
    introspection_methods, refresh_lifetime_s = (), 90 * DAY_S
    device = Standard.start_device

    def refuse_client(self, form, grant):
        if "device_code" in form:
            return None
        if grant.get("is_device"):
            return self.method_of(form) != "none" and error(401, "invalid_client", "AADSTS700025: Client is public.")
        return super().refuse_client(form, grant)

    def userinfo(self, form):
        return {"sub": self.access[form["bearer"]]["sub"]}


class Google(Standard):
    """A web client has no device flow. It gets one permanent refresh token, and only on request."""

    scopes = allowed_scopes = ("openid", "profile", "email")
    groups_claim, group = "hd", "example.org"
    introspection_methods, has_device_flow = (), False
    refresh_lifetime_s, rotates = 180 * DAY_S, False

    def is_offline(self, grant):
        return (grant.get("access_type"), grant.get("prompt")) == ("offline", "consent")

    def profile(self, grant):
        return {"sub": grant["sub"], "email": f"{grant['sub']}@{self.group}", "hd": self.group}

    def device(self, form):
        return error(401, "invalid_client", "Invalid client type.")


DIALECTS = (Keycloak, Authentik, Authelia, Dex, Kanidm, PocketId, EntraId, Google)
