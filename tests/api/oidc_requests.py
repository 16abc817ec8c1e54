"""Makes the requests of an administrator and of the web UI for one OpenID Connect provider."""

import secrets
from urllib.parse import parse_qsl, urlsplit

from tests.api.external_accounts import FEDERATION, SSO, ok
from tests.api.identity_requests import ask_token, holder
from tests.glewlwyd import SECRET


def query_of(url):
    return dict(parse_qsl(urlsplit(url).query))


def refusal(response, status=401):
    assert response.status_code == status, response.text
    return response.json()["error"]["message"]


def has_access(user):
    return {200: True, 401: False}[user.get("/v2.1/servers").status_code]


class Sso:
    """Adds a provider whose `group` has a role on the project demo."""

    def __init__(self, cloud, provider, prefix="sso", group="staff", **settings):
        self.cloud, self.provider, self.id = cloud, provider, prefix + secrets.token_hex(4)
        self.path = f"{SSO}/oidc/{self.id}"
        self.added = ok(self.configure(issuer=provider.issuer, client_id="nova0", client_secret=SECRET, **settings))
        [self.redirect_uri] = self.added["redirect_uris"]
        rule = {"provider": self.id, "group": group, "project_id": cloud.demo.project_id}
        ok(cloud.admin.post(f"{SSO}/rules", {"rule": rule}))

    def close(self):
        ok(self.cloud.admin.delete(f"{SSO}/providers/{self.id}"))

    def configure(self, **settings):
        return self.cloud.admin.put(self.path, {"provider": settings})

    def authorize(self, name):
        """Return the flow and the provider's response of a sign-in that the user has approved."""
        started = ok(self.cloud.nobody.post(f"{self.path}/code"))
        return started["flow"], query_of(self.provider.approve(name, started["url"]))

    def finish(self, flow, response):
        return self.cloud.nobody.post(f"{self.path}/code/token", {"flow": flow, "response": response})

    def sign_in(self, name):
        return self.scoped(self.finish(*self.authorize(name)))

    def bearer(self, token):
        path = f"{FEDERATION}/identity_providers/{self.id}/protocols/openid/auth"
        return self.cloud.nobody.post(path, headers={"Authorization": f"Bearer {token}"})

    def scoped(self, response):
        assert response.status_code == 201, response.text
        proof = {"token": {"id": response.headers["X-Subject-Token"]}}
        return holder(self.cloud, ask_token(self.cloud, proof, {"project": {"id": self.cloud.demo.project_id}}))

    def check(self):
        return ok(self.cloud.admin.post(f"{SSO}/providers/{self.id}/check"))["provider"]["error"]
