"""Verifies what OpenID Connect sign-ins refuse, and how they behave with a faulty provider."""

import base64
import time
from contextlib import closing
from email.utils import formatdate

import gevent
import pytest
from gevent.event import Event
from joserfc.jwk import ECKey, OctKey
from served import login

from nova0.controller import tls
from nova0.controller.api.http.server import tls_context
from nova0.controller.db.identity_tables import UserRow
from nova0.controller.federation import checks, providers
from nova0.controller.federation.oidc import admission, backend, client, flows, transport
from nova0.controller.federation.tables import AccountRow
from tests.api.external_accounts import SSO, ok
from tests.api.oidc_requests import Sso, has_access, query_of, refusal
from tests.glewlwyd import SECRET
from tests.oidc_mock import MockProvider
from tests.waiting import wait_until


@pytest.fixture
def idp(monkeypatch):
    monkeypatch.setattr(client, "MIN_FETCH_INTERVAL_S", 0)
    with closing(MockProvider()) as provider:
        yield provider


@pytest.fixture
def sso(cloud, idp):
    with closing(Sso(cloud, idp)) as added:
        yield added


def test_an_id_token_with_a_wrong_claim_is_refused(sso, idp):
    without_slash = idp.issuer.rstrip("/")
    for idp.claims, cause in [
        ({"iss": without_slash}, "issuer"),
        ({"aud": "wiki"}, "'aud'"),
        ({"aud": ["nova0", "wiki"], "azp": "wiki"}, "'azp'"),
        ({"nonce": "other"}, "'nonce'"),
        ({"nonce": None}, "'nonce'"),
        ({"exp": None}, "'exp'"),
        ({"exp": time.time() - 600}, "expired"),
        ({"iat": time.time() + 600}, "clock skew"),
        ({"sub": None}, "no subject"),
        ({"sub": "bob"}, "another subject"),
    ]:
        assert cause in refusal(sso.finish(*sso.authorize("ann")))


def test_a_wrong_algorithm_or_key_is_refused(sso, idp):
    def with_header(header):
        return f"{base64.urlsafe_b64encode(header).decode().rstrip('=')}.{idp.jwt().split('.')[1]}."

    same_id = {"kid": idp.key.kid}
    for token, cause in [
        (with_header(b'{"alg":"none"}'), "algorithm none"),
        (idp.jwt(OctKey.import_key(SECRET, same_id), "HS256"), "algorithm HS256"),
        (idp.jwt(ECKey.generate_key(parameters=same_id)), "signature"),
        (with_header(b'{"alg":"ES256"}'), "signature"),
        (with_header(b'{"alg":"RS256"}'), "malformed"),
        (with_header(b'{"alg":"ES256","kid":[],"crit":1}'), "malformed"),
        ("ey.x.y", "malformed"),
        ("", "Authorization"),
    ]:
        assert cause in refusal(sso.bearer(token))


def test_a_response_counts_once_and_only_for_the_sign_in_that_requested_it(cloud, sso, idp, monkeypatch):
    (flow, response), (other_flow, other_response) = sso.authorize("ann"), sso.authorize("bob")
    assert "state" in refusal(sso.finish(other_flow, response))
    assert "state" in refusal(sso.finish(flow, {"code": response["code"]}))
    assert "nonce" in refusal(sso.finish(flow, response | {"code": other_response["code"]}))
    assert "another issuer" in refusal(sso.finish(flow, response | {"iss": "other"}))
    assert "access_denied" in refusal(sso.finish(flow, {"state": response["state"], "error": "access_denied"}))
    with closing(MockProvider()) as second, closing(Sso(cloud, second)) as other:
        assert "did not start" in refusal(other.finish(flow, response))
    assert has_access(sso.scoped(sso.finish(flow, response)))
    assert "expired or used" in refusal(sso.finish(flow, response))
    monkeypatch.setattr(flows, "LIFETIME_S", -1)
    assert "did not start" in refusal(sso.finish(*sso.authorize("ann")))


def test_no_request_redirects_to_another_site(cloud, sso):
    site = "other.invalid"
    wish = dict.fromkeys(("redirect_uri", "next", "state"), f"https://{site}/\r\n")
    more = {"headers": {"Host": site, "X-Forwarded-Host": site}, "params": wish, "allow_redirects": False}
    assert query_of(ok(cloud.nobody.post(f"{sso.path}/code", wish, **more))["url"])["redirect_uri"] == sso.redirect_uri
    location = cloud.nobody.get(f"{sso.path}/callback", **more).headers["Location"]
    assert location == f"{cloud.url}/#sso={sso.id}&state=https%3A%2F%2F{site}%2F%0D%0A"


def test_the_name_of_a_provider_is_quoted_in_addresses(cloud, idp):
    with closing(Sso(cloud, idp, prefix="é+@")) as sso:
        assert "/%C3%A9%2B%40" in sso.redirect_uri and has_access(sso.sign_in("ann"))
        response = cloud.nobody.get(sso.redirect_uri.removeprefix(cloud.url), allow_redirects=False)
        assert "#sso=%C3%A9%2B%40" in response.headers["Location"]


def test_a_bearer_token_of_another_client_or_kind_is_refused(sso, idp):
    assert has_access(sso.scoped(sso.bearer(idp.jwt(aud="account", azp="nova0"))))
    assert "neither" in refusal(sso.bearer(idp.jwt(events={})))
    foreign = [idp.jwt(aud="wiki"), idp.jwt(azp="wiki"), idp.jwt(client_id="wiki"), idp.jwt(aud=["nova0", "wiki"])]
    assert all("another client" in refusal(sso.bearer(one)) for one in [*foreign, idp.jwt(aud=None)])
    ok(sso.configure(audiences=["wiki"]))
    assert all(sso.bearer(one).ok for one in foreign)


def test_an_opaque_token_is_introspected(sso, idp):
    assert "not active" in refusal(sso.bearer("opaque"))
    idp.introspection = lambda form: {"active": True, "sub": "ann", "client_id": form["token"], "scope": "openid"}
    idp.userinfo = lambda form: {"sub": "ann", "groups": ["staff"]}
    assert has_access(sso.scoped(sso.bearer("nova0")))
    assert "another client" in refusal(sso.bearer("wiki"))


def test_the_subject_identifies_a_user_and_the_name_does_not(cloud, sso, idp):
    idp.claims |= {"preferred_username": "admin", "email": "admin@example.org", "nickname": "annie"}
    ann = sso.sign_in("ann")
    assert len({ann.user_id, sso.sign_in("bob").user_id, cloud.admin.user_id}) == 3
    ok(sso.configure(name_claim="nickname"))
    user = ok(sso.bearer(idp.jwt()))["token"]["user"]
    assert (user["id"], user["name"]) == (ann.user_id, "annie")


def test_unknown_keys_share_a_fetch_that_finds_a_rotated_key(sso, idp, monkeypatch):
    ok(sso.cloud.admin.post(f"{SSO}/providers/{sso.id}/check"))  # Otherwise, the first periodic check can add a fetch.
    idp.calls.clear()
    old, idp.key = idp.jwt(), ECKey.generate_key(auto_kid=True)
    assert sso.bearer(old).ok and idp.calls["keys"] == 0
    with client._cache_of(idp.issuer, "").lock:
        jobs = [gevent.spawn(sso.bearer, idp.jwt()) for _ in range(8)]
        wait_until(lambda: admission._running[sso.id].total() == len(jobs))
    assert all(job.get().ok for job in jobs) and idp.calls["keys"] == 1
    assert "signature" in refusal(sso.bearer(old))
    monkeypatch.setattr(client, "MIN_FETCH_INTERVAL_S", 3600)
    with gevent.Timeout(0.05, False):
        client.Client(idp.issuer, client.Settings(client_id="nova0"), "").discover(refetch=True)
    assert idp.calls["keys"] == 2


def test_groups_are_read_in_each_dialect(sso, idp):
    for name, idp.claims in {
        "realm_access.roles": {"realm_access": {"roles": ["staff"]}},
        "urn:zitadel:iam:org:project:roles": {"urn:zitadel:iam:org:project:roles": {"staff": {"1": "school"}}},
        "resource_access.a.org.roles": {"resource_access": {"a.org": {"roles": ["staff", 7]}}},
        "hd": {"hd": "staff"},
    }.items():
        ok(sso.configure(groups_claim=name))
        assert has_access(sso.sign_in("ann"))
    ok(sso.configure(groups_claim="groups"))
    for idp.claims, cause in [({"_claim_names": {"groups": "src1"}}, "overage"), ({}, "claim 'groups' is missing")]:
        assert cause in refusal(sso.finish(*sso.authorize("ann")), 403)
    idp.token = lambda form: MockProvider.token(idp, form) | {"access_token": idp.jwt(groups=["staff"])}
    idp.userinfo = lambda form: {"sub": "ann"}
    assert has_access(sso.sign_in("ann"))


def test_a_wrong_setting_is_named_and_not_stored(cloud, sso, idp, monkeypatch):
    assert cloud.demo.put(sso.path, {"provider": {}}).status_code == 403
    assert "trailing slash" in refusal(sso.configure(issuer=idp.issuer[:-1], client_secret="x"), 400)
    assert "needs client_secret" in refusal(sso.configure(issuer=idp.issuer[:-1]), 400)
    assert "PEM" in refusal(sso.configure(ca="text"), 400)
    with pytest.raises(transport.ProviderError, match="https://"):
        transport.check_url("issuer", "http://id.invalid", issuer="http://id.invalid")
    for endpoint, response, cause in [
        ("configuration", (302, {}, {"Location": f"{idp.issuer}keys"}), "redirects"),
        ("configuration", (200, [b"<html>"], {}), "not a JSON object"),
        ("configuration", (200, iter(lambda: bytes(65536), None), {}), "larger than"),
        ("configuration", idp.metadata | {"authorization_endpoint": "javascript:0"}, "https://"),
        ("configuration", idp.metadata | {"token_endpoint": ""}, "https://"),
        ("keys", {}, "signing key"),
        ("token", (400, {"error": "invalid_client"}, {}), "client ID or secret"),
        (
            "token",
            (400, {"error": "invalid_grant"}, {"Date": formatdate(time.time() + 900, usegmt=True)}),
            "clock skew",
        ),
    ]:
        with monkeypatch.context() as patch:
            patch.setattr(idp, endpoint, lambda form, response=response: response)
            assert cause in refusal(sso.configure(label="New"), 400) and cause in sso.check()
    listed = ok(cloud.nobody.get("/identity/v3/auth/nova0-providers"))["providers"]
    assert listed == [{"id": sso.id, "kind": "oidc", "label": sso.id, "domain": sso.id}]
    assert "no device flow" in refusal(cloud.nobody.post(f"{sso.path}/device"), 409)


def test_the_authentication_method_and_scopes_follow_the_provider(cloud, sso, idp):
    idp.token = lambda form: MockProvider.token(idp, form) if "client_id" in form else (401, {}, {})
    idp.metadata["scopes_supported"] = ["openid", "phone", "offline_access"]
    for settings, method, scope in [
        ({}, "client_secret_post", "openid offline_access"),
        ({"client_secret": "", "scopes": ["roles"]}, "none", "openid roles"),
    ]:
        assert ok(sso.configure(**settings))["provider"]["settings"]["auth_method"] == method
        assert query_of(ok(cloud.nobody.post(f"{sso.path}/code"))["url"])["scope"] == scope
        assert has_access(sso.sign_in("ann"))


def test_the_certificate_of_the_provider_is_verified(cloud, idp, tmp_path):
    files = tls.ensure(tmp_path, ["127.0.0.1"])
    with (
        closing(MockProvider(tls_context(str(files.certificate), str(files.key)))) as secure,
        closing(Sso(cloud, secure, ca=(tmp_path / "ca.pem").read_text())) as sso,
    ):
        assert has_access(sso.sign_in("ann"))
        assert "unknown CA" in refusal(sso.configure(ca=""), 400)
        secure.metadata["token_endpoint"] = f"{idp.issuer}token"
        assert "https://" in sso.check()


def test_only_a_refusal_of_the_user_suspends(sso, idp):
    ann, bob, old = sso.sign_in("ann"), sso.sign_in("bob"), idp.jwt()
    for status, error in [(503, "invalid_grant"), (429, ""), (401, "invalid_client"), (400, ""), (404, "")]:
        failure = status, {"error": error}, {}
        idp.token = lambda form, bad=failure: (
            bad if form["refresh_token"] in idp.grants else MockProvider.token(idp, form)
        )
        assert "2 of 2 accounts" in sso.check() and has_access(ann)
    del idp.token
    idp.grants = {token: grant for token, grant in idp.grants.items() if grant["sub"] != "ann"}
    assert (sso.check(), has_access(ann), has_access(bob)) == ("", False, True)
    assert "invalid_grant" in refusal(sso.bearer(old))
    assert has_access(sso.sign_in("ann"))


def test_access_denied_suspends_unless_every_request_gets_it(sso, idp):
    ann, bob, denied = sso.sign_in("ann"), sso.sign_in("bob"), (403, {"error": "access_denied"}, {})
    for failure in denied, (403, [b"<h1>access_denied</h1>"], {}):
        idp.token = lambda form, failure=failure: failure
        assert "2 of 2 accounts" in sso.check() and has_access(ann)
    idp.token = lambda form: (
        denied if idp.grants.get(form["refresh_token"], {}).get("sub") == "ann" else MockProvider.token(idp, form)
    )
    assert (sso.check(), has_access(ann), has_access(bob)) == ("", False, True)


def test_the_maximum_session_age_ends_access_although_the_provider_confirms_the_user(cloud, sso, idp):
    def limit(seconds):
        ok(cloud.admin.patch(f"{SSO}/providers/{sso.id}", {"provider": {"max_session_age": seconds}}))

    ann, bob, now = sso.sign_in("ann"), sso.sign_in("bob"), time.time()
    cloud.store.write(lambda: AccountRow.change({"user_id": ann.user_id}, signed_in_at=now - 7200))
    assert sso.check() == "" and has_access(ann)
    for seconds, has_remained in (3600, False), (None, True), (7200 + 600, True):
        limit(seconds)
        assert (has_access(ann), has_access(bob)) == (has_remained, True)
    assert sso.check() == ""
    assert cloud.store.read(lambda: UserRow.known("id", ann.user_id)).valid_until == pytest.approx(now + 600, abs=1)
    limit(3600)
    assert (sso.check(), has_access(ann), has_access(bob)) == ("", False, True)
    assert "maximum session age" in ok(cloud.admin.get(f"{SSO}/providers/{sso.id}/accounts"))["accounts"][0]["reason"]
    assert "maximum session age" in refusal(sso.bearer(idp.jwt(auth_time=now - 7200)))
    assert has_access(sso.sign_in("ann")) and not has_access(ann)


def test_a_rotated_token_survives_a_failed_or_cancelled_check(cloud, sso, idp):
    ann = sso.sign_in("ann")
    idp.userinfo = lambda form: (500, {}, {})
    assert "HTTP 500" in sso.check()
    del idp.userinfo

    def cancel(form):
        if form["refresh_token"] in idp.grants:
            job.kill(block=False)
        return MockProvider.token(idp, form)

    idp.token, row = cancel, cloud.store.read(lambda: providers.find(sso.id))
    job = gevent.spawn(backend.check, cloud.store, cloud.services.state_dir, row)
    assert isinstance(job.get(), gevent.GreenletExit)
    assert sso.check() == "" and has_access(ann)


def test_a_check_starts_with_the_oldest_account_and_reports_those_that_it_misses(sso, idp, monkeypatch):
    for name in ("ann", "bob", "eve", "ann"):
        sso.sign_in(name)
    order = []
    idp.userinfo = lambda form: order.append(form["bearer"]) or {}
    monkeypatch.setattr(backend, "MAX_CONCURRENT", 1)
    assert (sso.check(), order) == ("", ["bob", "eve", "ann"])
    monkeypatch.setattr(backend, "MAX_CHECK_S", 0)
    assert "3 of 3 accounts could not be checked. The time ran out" in sso.check()


def test_a_slow_or_stopped_provider_blocks_no_other_request(cloud, sso, idp, monkeypatch):
    ann, released = sso.sign_in("ann"), Event()
    idp.introspection = lambda form: (200, iter(lambda: time.sleep(0.01) or released.is_set() or b" ", True), {})
    monkeypatch.setattr(admission, "MAX_CONCURRENT", 4)
    jobs = [gevent.spawn(sso.bearer, "opaque") for _ in range(2)]
    wait_until(lambda: idp.calls["introspection"] == 2)
    assert sso.bearer("opaque").status_code == 429
    assert has_access(ann) and not any(job.ready() for job in jobs)
    with monkeypatch.context() as patch:
        patch.setattr(admission, "MAX_CONCURRENT", 6)
        patch.setattr(transport, "TIMEOUT_S", 0.1)
        assert "did not respond" in refusal(sso.bearer("opaque"), 503)
    released.set()
    assert all("not a JSON object" in refusal(job.get(), 503) for job in jobs)
    idp.close()
    assert "Connection refused" in sso.check() and "Connection refused" in str(list(checks.issues(cloud.services)))
    assert cloud.nobody.post("/identity/v3/auth/tokens", login("admin", "admin")).ok and has_access(ann)


def test_anonymous_requests_are_limited(cloud, sso, monkeypatch):
    assert sso.finish("x" * 8193, {}).status_code == 400
    assert cloud.nobody.post(f"{SSO}/oidc/unknown/code").status_code == 404
    for name, value in {"BURST": 2, "REQUESTS_PER_S": 0.001, "_refilled_at": {}}.items():
        monkeypatch.setattr(admission, name, value)
    assert [sso.bearer("opaque").status_code for _ in range(3)] == [401, 401, 429]
