"""The identity of external users, and the end of their access."""

import base64
import os
import time
from types import SimpleNamespace

import gevent
import pytest
from gevent.event import Event
from network_requests import make_inside
from scheduler_cloud import Template

from nova0.controller.db.identity_tables import UserRow
from nova0.controller.errors import ApiError
from nova0.controller.federation import accounts, backend, checks, directory_import, providers, sign_in
from nova0.controller.federation.tables import ProviderRow
from nova0.controller.identity import signers
from nova0.controller.network.wireguard import vpns
from tests.api.external_accounts import FEDERATION, SSO, Provider, ok
from tests.api.identity_requests import V3, ask_token, by_password, give, holder, make, roles_of
from tests.waiting import wait_until

MEMBER = ["member", "reader"]


@pytest.fixture(scope="module")
def cloud(tmp_path_factory):
    with Template(tmp_path_factory.mktemp("external")).cloud("", hosts={"lab1": {}}) as made:
        yield made.cloud


@pytest.fixture
def idp(cloud):
    return Provider(cloud)


def credentials(cloud, user):
    """Create every kind of credential, and return a function that says which of them work."""
    own = f"{V3}/users/{user.user_id}"
    application = ok(user.post(f"{own}/application_credentials", {"application_credential": {"name": "ci"}}))
    key = ok(user.post(f"{own}/credentials/OS-EC2", {"tenant_id": user.project_id}))["credential"]["access"]
    parties = {"trustor_user_id": user.user_id, "trustee_user_id": cloud.demo.user_id, "project_id": user.project_id}
    trust = ok(
        user.post(f"{V3}/OS-TRUST/trusts", {"trust": parties | {"impersonation": False, "roles": [{"name": "member"}]}})
    )
    vpn = ok(user.post("/nova0/v1/vpns", {"vpn": {"network_id": make_inside(user, "10.9.0.0/24")[0]["id"]}}))["vpn"]

    def by_trust():
        return ask_token(cloud, {"token": {"id": cloud.demo.token}}, {"OS-TRUST:trust": {"id": trust["trust"]["id"]}})

    peers = {}
    for name, creator in {"peer": user, "trustees-peer": holder(cloud, by_trust()), "local-peer": cloud.admin}.items():
        peers[public_key := base64.b64encode(os.urandom(32)).decode()] = name
        ok(creator.post(f"/nova0/v1/vpns/{vpn['id']}/clients", {"client": {"name": name, "public_key": public_key}}))

    def working():
        [view] = (one for one in cloud.store.read(lambda: vpns.views_for("lab1")) if one.id == vpn["id"])
        found = {
            "token": roles_of(user),
            "application": ask_token(cloud, application).ok,
            "ec2": signers.find(cloud.services, key),
            "trust": by_trust().ok,
        }
        return {name for name, works in found.items() if works} | {peers[one.public_key] for one in view.clients}

    return working


ENDS = {
    "user removed": lambda idp: idp.remove("ann"),
    "user disabled": lambda idp: idp.confirm("ann", "staff", enabled=False),
    "membership removed": lambda idp: idp.confirm("ann"),
    "no confirmation": lambda idp: idp.write(lambda: UserRow.change({"provider_id": idp.id}, valid_until=time.time())),
}


@pytest.mark.parametrize("end", ENDS)
def test_every_credential_ends_with_the_access_and_returns_with_it(cloud, idp, end):
    project = make(cloud.admin, "project")
    idp.rule("staff", project)
    working = credentials(cloud, idp.sign_in("ann", "staff", project=project))
    everything = {"token", "application", "ec2", "trust", "peer", "trustees-peer", "local-peer"}
    assert working() == everything
    ENDS[end](idp)
    assert working() == {"local-peer"}
    idp.confirm("ann", "staff")
    assert working() == everything - ({"token"} if end.startswith("user") else set())


def test_deleting_the_domain_removes_the_provider_and_all_access(cloud, idp):
    project, domain = make(cloud.admin, "project"), f"{V3}/domains/{idp.row.domain_id}"
    idp.rule("*", project)
    working = credentials(cloud, idp.sign_in("ann", project=project))
    ok(cloud.admin.patch(domain, {"domain": {"enabled": False}}))
    ok(cloud.admin.delete(domain))
    assert working() == {"local-peer"} and cloud.admin.get(f"{SSO}/providers/{idp.id}").status_code == 404


def test_a_matching_name_or_email_address_takes_over_nothing(cloud):
    idp, group = Provider(cloud, domain_id="default"), make(cloud.admin, "group", name="admins")
    give(cloud, f"projects/{cloud.admin.project_id}", f"groups/{group}", "admin")
    users = [
        idp.sign_in(subject, "admins", name="admin", email="a@example.org") for subject in ("1", cloud.admin.user_id)
    ]
    assert len({one.user_id for one in (*users, cloud.admin)}) == 3
    assert idp.rule("admins", cloud.demo.project_id)["group_id"] != group
    for user in users:
        assert [one["name"] for one in ok(user.get(f"{FEDERATION}/projects"))["projects"]] == ["demo"]
        assert f"admin-{user.user_id[:8]}" in idp.names("users")
    assert idp.sign_in("1", name="re\nnamed\0").user_id == users[0].user_id and "re named" in idp.names("users")
    idp.configure("https://127.0.0.1:1/other")
    assert roles_of(users[0]) is None and idp.sign_in("1").user_id != users[0].user_id


def test_an_older_statement_restores_neither_a_group_nor_the_user(cloud, idp):
    idp.rule("staff", cloud.demo.project_id)
    then = time.time() - 60
    ann = idp.sign_in("ann", "staff", project=cloud.demo.project_id, as_of=then)
    idp.confirm("ann")
    idp.sign_in("ann", "staff", as_of=then)
    assert roles_of(ann) is None
    idp.remove("ann")
    with pytest.raises(ApiError, match="removed at the provider"):
        idp.sign_in("ann", "staff", as_of=then)


def test_local_decisions_outlast_the_providers_statements(cloud, idp):
    ann = idp.sign_in("ann")
    path = f"{V3}/users/{ann.user_id}"
    for change in ({"password": "local"}, {"name": "bob"}):
        assert cloud.admin.patch(path, {"user": change}).status_code == 403
    group = idp.rule("staff", cloud.demo.project_id)["group_id"]
    assert cloud.admin.put(f"{V3}/groups/{group}/users/{ann.user_id}").status_code == 403
    ok(cloud.admin.patch(path, {"user": {"options": {"multi_factor_auth_rules": [["password", "totp"]]}}}))
    with pytest.raises(ApiError, match="multi-factor"):
        idp.sign_in("ann")
    ok(cloud.admin.patch(path, {"user": {"enabled": False}}))
    with pytest.raises(ApiError, match="disabled"):
        idp.sign_in("ann")
    ok(cloud.admin.delete(path))
    assert idp.sign_in("ann").user_id == ann.user_id and roles_of(ann) is None


def test_the_providers_settings_apply_to_existing_sessions(cloud, idp):
    idp.rule("*", cloud.admin.project_id, "admin")
    path, project = f"{SSO}/providers/{idp.id}", cloud.admin.project_id
    old, new = idp.sign_in("old", as_of=time.time() - 3600), idp.sign_in("new", project=project)
    assert "local administrator" in new.delete(path).text and "s3cret" not in new.get(path).text
    assert "two checks" in new.patch(path, {"provider": {"authorization_ttl": 5, "check_interval": 300}}).text
    assert ok(new.patch(path, {"provider": {"authorization_ttl": 7}}))["provider"]["check_interval"] == 210
    assert roles_of(old) is None and roles_of(new)
    ok(cloud.admin.patch(path, {"provider": {"enabled": False}}))
    assert roles_of(new) is None
    with pytest.raises(ApiError, match="disabled"):
        idp.sign_in("new")
    ok(cloud.admin.delete(path))
    idp.configure(idp.row.issuer)
    assert idp.sign_in("new").user_id == new.user_id and idp.names("groups") == []


@pytest.mark.parametrize("path", ["providers", "providers/{}", "providers/{}/accounts", "rules", "classes"])
def test_a_project_member_reads_nothing_about_providers(cloud, idp, path):
    path = f"{SSO}/{path.format(idp.id)}"
    assert cloud.demo.get(path).status_code == 403 and cloud.admin.get(path).ok


def test_an_import_follows_ids_and_not_names(cloud):
    ldap, project = Provider(cloud, "ldap"), cloud.demo.project_id
    ldap.import_all([ldap.profile("1", "g1", name="ann")], {"g1": "staff", "g0": "unused"})
    assert ldap.rule("Staff", project)["member_count"] == 1
    ann = ldap.sign_in("1", "g1", name="ann", project=project)
    ldap.import_all([ldap.profile("1", "g1", name="anna")], {"g1": "team"})
    assert (ldap.names("users"), ldap.names("groups"), roles_of(ann)) == (["anna"], ["team"], MEMBER)
    assert cloud.admin.delete(f"{V3}/users/{ann.user_id}").status_code == 403
    assert cloud.admin.post(f"{V3}/users", {"user": {"name": "x", "domain_id": ldap.row.domain_id}}).status_code == 403
    ldap.import_all([ldap.profile("2", "g2", name="anna")], {"g2": "team"})
    assert ldap.names("users") + ldap.names("groups") == ["anna", "anna (suspended)", "team", "team (removed)"]
    assert roles_of(ann) is None
    with pytest.raises(ApiError, match="has no project"):
        ldap.sign_in("2", "g2", name="anna", needs_role=True)


def test_an_import_renews_unchanged_users_and_spares_a_newer_sign_in(cloud, monkeypatch):
    ldap, began = Provider(cloud, "ldap"), time.time()
    ldap.import_all([ldap.profile("ann")])
    ldap.write(lambda: UserRow.change({"provider_id": ldap.id}, valid_until=began))
    ldap.sign_in("bob")
    monkeypatch.setattr(accounts, "apply", None)
    ldap.import_all([ldap.profile("ann")], as_of=began)
    assert ok(cloud.admin.get(f"{SSO}/providers/{ldap.id}"))["provider"]["active_users"] == 2


def test_other_spellings_of_a_name_share_the_login_throttle(cloud, monkeypatch):
    ldap, judged, original = Provider(cloud, "ldap"), [], cloud.services.attempts.judged
    monkeypatch.setattr(backend, "of", lambda _: SimpleNamespace(authenticate=lambda *_, **__: None))
    monkeypatch.setattr(cloud.services.attempts, "judged", lambda *args: judged.append(args[0]) or original(*args))
    for name in ("ann", " ANN", "\uff41n\u00adn", "an.n"):
        user = {"name": name, "domain": {"name": ldap.id}, "password": "wrong"}
        assert ask_token(cloud, {"password": {"user": user}}).status_code == 401
    assert judged[0] == judged[1] == judged[2] != judged[3]


def test_a_slow_check_runs_once_blocks_nothing_and_becomes_a_health_issue(cloud, idp, monkeypatch):
    other, release, calls = Provider(cloud), Event(), []

    def check(store, state_dir, row, is_manual):
        calls.append(row.id)
        if row.id == idp.id:
            release.wait()
            raise backend.ProviderError("The provider timed out.")

    monkeypatch.setattr(backend, "of", lambda _: SimpleNamespace(check=check))
    ann = idp.sign_in("ann")
    for one in (idp, other):
        one.write(lambda id=one.id: ProviderRow.change({"id": id}, checked_at=None))
    jobs = [gevent.spawn(checks.run_due, cloud.store, cloud.services.state_dir) for _ in range(2)]
    wait_until(lambda: {idp.id, other.id} <= set(calls), "both checks have begun")
    assert ask_token(cloud, by_password(cloud.admin.user_id)).ok
    release.set()
    gevent.joinall(jobs, raise_error=True)
    assert calls.count(idp.id) == 1 and roles_of(ann) == []
    assert "The provider timed out" in cloud.admin.get("/nova0/v1/health-issues").text


def test_the_limits_are_refused(cloud, idp, monkeypatch):
    idp.sign_in("ann")
    for module, name in ((sign_in, "MAX_ACCOUNTS"), (directory_import, "MAX_ACCOUNTS"), (providers, "MAX_PROVIDERS")):
        monkeypatch.setattr(module, name, 1)
    idp.sign_in("ann")
    for words, attempt in {
        "has 1 accounts": lambda: idp.sign_in("bob"),
        "more than 1 users": lambda: idp.import_all([idp.profile("a"), idp.profile("b")]),
        "at most 1 identity": lambda: Provider(cloud),
        "2000 groups": lambda: idp.sign_in("ann", *map(str, range(2001))),
        "printable": lambda: idp.sign_in("a\0"),
    }.items():
        with pytest.raises(ApiError, match=words):
            attempt()
