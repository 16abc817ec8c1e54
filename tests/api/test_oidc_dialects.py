"""Runs the sign-in, the periodic check and a removal against the mock of each common provider."""

import json
import time
from contextlib import ExitStack, closing
from email.utils import formatdate
from types import SimpleNamespace

import pytest

from nova0.cli.cloud import login
from nova0.controller.db.identity_tables import UserRow
from nova0.controller.federation import checks, providers
from nova0.controller.federation.oidc import backend, client, transport
from nova0.controller.federation.tables import AccountRow, ProviderRow
from nova0.controller.identity.credentials import Vault
from tests import oidc_dialects as dialects
from tests.api.external_accounts import SSO, ok
from tests.api.oidc_requests import Sso, has_access, query_of, refusal
from tests.api.test_group_rules import nova0 as nova0
from tests.oidc_dialects import DAY_S, DIALECTS, HOUR_S
from tests.waiting import wait_until


@pytest.fixture
def add(cloud, monkeypatch):
    """Return a function that adds the provider of a dialect."""

    def add(dialect, **settings):
        idp = stack.enter_context(closing(dialect()))
        if dialect is dialects.Google:
            monkeypatch.setattr(client, "GOOGLE", idp.issuer)
        sso = stack.enter_context(closing(Sso(cloud, idp, group=idp.group, groups_claim=idp.groups_claim, **settings)))
        cloud.store.write(lambda: ProviderRow.change({"id": sso.id}, checked_at=time.time()))
        return sso, idp

    monkeypatch.setattr(client, "MIN_FETCH_INTERVAL_S", 0)
    monkeypatch.setattr(transport, "_retry_at", {})
    with ExitStack() as stack:
        yield add


@pytest.fixture
def advance(add):
    """Return a function that moves the clock. The clock is restored before the provider is deleted."""
    real_time, offset_s = time.time, 0

    def advance(seconds):
        nonlocal offset_s
        offset_s += seconds

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(time, "time", lambda: real_time() + offset_s)
        yield advance


def with_device(sso, name):
    started = ok(sso.cloud.nobody.post(f"{sso.path}/device"))
    poll = f"{sso.path}/device/token", {"flow": started["flow"]}
    assert ok(sso.cloud.nobody.post(*poll)) == {"status": "authorization_pending"}
    sso.provider.approve(name, started["url"])
    return sso.scoped(sso.cloud.nobody.post(*poll))


def periodic_check(sso):
    """Return the error of the check that is due, which the cloud's own task may have started."""

    def finished():
        checks.run_due(store, sso.cloud.services.state_dir)
        row = store.read(lambda: providers.find(sso.id))
        return time.time() - row.checked_at < row.check_interval and row

    store = sso.cloud.store
    return wait_until(finished).error


def is_valid(cloud, user):
    return cloud.store.read(lambda: UserRow.known("id", user.user_id)).valid_until > time.time()


@pytest.mark.parametrize("dialect", DIALECTS)
def test_sign_in_refresh_and_removal(cloud, add, advance, dialect):
    sso, idp = add(dialect)
    assert "client ID or secret" in refusal(sso.configure(client_secret="wrong"), 400)
    if not idp.has_device_flow:
        assert "device flow" in refusal(cloud.nobody.post(f"{sso.path}/device"), 409)
    ann, bob = sso.sign_in("ann"), with_device(sso, "bob") if idp.has_device_flow else sso.sign_in("bob")
    assert sso.check() == ""
    secret, idp.secret = idp.secret, "changed"
    assert "client ID or secret" in sso.check()
    idp.secret, idp.failures = secret, 0
    assert (sso.check(), idp.failures, has_access(ann), has_access(bob)) == ("", 0, True, True)
    idp.removed.add("bob")
    if dialect is dialects.Dex:  # The removal looks like an outage, so the authorization TTL ends access.
        advance(8 * HOUR_S)
        assert "HTTP 500" in periodic_check(sso) and is_valid(cloud, ann) and not is_valid(cloud, bob)
    elif dialect is dialects.Authentik:
        ok(cloud.admin.patch(f"{SSO}/providers/{sso.id}", {"provider": {"max_session_age": HOUR_S}}))
        advance(HOUR_S)
        assert periodic_check(sso) == "" and not is_valid(cloud, bob)
    else:
        assert (sso.check(), has_access(ann), has_access(bob)) == ("", True, False)


@pytest.mark.parametrize("dialect", DIALECTS)
@pytest.mark.parametrize(
    "interval_s", [pytest.param(DAY_S, marks=pytest.mark.full), pytest.param(300, marks=pytest.mark.long)]
)
def test_no_request_fails_in_an_idle_month(cloud, add, advance, dialect, interval_s):
    sso, idp = add(dialect)
    ann = with_device(sso, "ann") if idp.has_device_flow else sso.sign_in("ann")
    assert sso.check() == ""
    idp.failures, interval_s = 0, int(min(interval_s, idp.refresh_lifetime_s - 300))
    for _ in range(0, 31 * DAY_S, interval_s):
        advance(interval_s)
        assert (periodic_check(sso), idp.failures, is_valid(cloud, ann)) == ("", 0, True)
    assert has_access(sso.sign_in("bob"))


def test_a_provider_without_users_is_probed_only_on_request_and_until_it_recovers(add, advance):
    sso, idp = add(dialects.Authelia)
    secret, idp.secret = idp.secret, "changed"
    assert "client ID or secret" in sso.check()
    for idp.secret, is_ok, probes in ("changed", False, 1), (secret, True, 1), (secret, True, 0):
        idp.calls.clear()
        advance(300)
        assert (periodic_check(sso) == "", idp.calls["token"]) == (is_ok, probes)


def test_a_wrong_secret_is_not_tried_for_every_user(add, monkeypatch):
    sso, idp = add(dialects.Dex)
    for name in ("ann", "bob", "eve"):
        sso.sign_in(name)
    monkeypatch.setattr(backend, "MAX_CONCURRENT", 1)
    idp.secret, idp.failures = "changed", 0
    assert "client ID or secret" in sso.check() and idp.failures == 2


def test_an_introspection_that_the_client_may_not_use_is_not_repeated(add):
    sso, idp = add(dialects.PocketId, auth_method="client_secret_post")
    sso.sign_in("ann")
    assert (sso.check(), sso.check(), idp.calls["introspection"]) == ("", "", 1)


def test_retry_after_pauses_an_endpoint_for_at_most_an_hour(add, advance):
    sso, idp = add(dialects.Standard)
    sso.sign_in("ann")
    date = formatdate(time.time() + 700, usegmt=True)
    for value, pause_s in (date, 300), ("400", 300), ("9" * 5000, 3300), ("soon", 0), ("nan", 0):
        idp.token = lambda form, value=value: (429, {}, {"Retry-After": value})
        advance(300)
        assert "HTTP 429" in periodic_check(sso)
        del idp.token
        if pause_s:
            advance(pause_s)
            assert "asked for a pause" in periodic_check(sso)
        advance(300)
        assert periodic_check(sso) == ""


def test_settings_can_be_changed_while_the_provider_limits_requests(add):
    sso, idp = add(dialects.Authelia)
    idp.buckets[100, HOUR_S] = time.time() + 100 * HOUR_S
    assert "HTTP 429" in str(ok(sso.configure(client_secret="new"))["warnings"])


def test_the_settings_and_device_tokens_of_earlier_releases_work(cloud, add):
    sso, idp = add(dialects.EntraId)
    users, vault = {name: with_device(sso, name) for name in ("ann", "bob")}, Vault(cloud.services.state_dir)

    def downgrade():
        ProviderRow.change({"id": sso.id}, settings={"client_id": "nova0", "auth_method": "client_secret_basic"})
        for token, grant in idp.grants.items():
            AccountRow.change({"user_id": users[grant["sub"]].user_id}, refresh_token=vault.sealed(token))

    cloud.store.write(downgrade)
    idp.removed.add("bob")
    assert (sso.check(), *map(has_access, users.values())) == ("", True, False)


def test_each_guess_can_be_overridden(cloud, add, nova0):
    def saved(options):
        return json.loads(nova0(f"sso add {sso.id} --json {options}"))["provider"]["settings"]["auth_method"]

    sso, idp = add(dialects.EntraId)
    assert saved("--auth-method client_secret_post") == saved("--device-auth-method none") == "client_secret_post"
    assert "needs a client secret" in nova0(f"sso add {sso.id} --public-client", 1)
    with_device(sso, "ann")
    idp.failures = 0
    assert (sso.check(), idp.failures) == ("", 0)
    assert saved("--auth-method auto") == "client_secret_basic"
    idp.unknown_token = idp.wrong_client
    assert "--verify-client no" in nova0(f"sso add {sso.id}", 1)
    saved("--verify-client no --scopes unknown")
    assert "test a sign-in" in nova0.stderr and sso.check() == ""
    assert query_of(ok(cloud.nobody.post(f"{sso.path}/code"))["url"])["scope"] == "openid unknown"
    assert "--scopes" in refusal(sso.finish(*sso.authorize("ann")))


def test_a_slow_login_stays_below_the_rate_limit_and_prints_json(cloud, add, advance, nova0, monkeypatch):
    def sleep(seconds):
        advance(seconds)
        if time.time() > approved_at:
            idp.approve("ann", f"?user_code={next(iter(idp.devices))}")

    (_, idp), approved_at = add(dialects.Authelia), time.time() + 600
    monkeypatch.setattr(login, "time", SimpleNamespace(sleep=sleep))
    shown = json.loads(nova0(f"login {cloud.url} --json"))
    assert (shown["cloud"], shown["user"], shown["project"]) == ("nova0", "ann", "demo")
    assert "confirm the code" in nova0.stderr and idp.failures < 25
