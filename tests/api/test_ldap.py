"""Users, groups and passwords of a real OpenLDAP server."""

import json
import uuid

import pytest

from nova0.controller.federation.ldap import backend, connection
from tests.api.directories import Directory
from tests.api.external_accounts import ok
from tests.api.identity_requests import V3, ask_token, by_password, roles_of
from tests.api.served import Clients, client_env
from tests.slapd import BASE, GROUPS, PASSWORD, PEOPLE, Slapd, group, group_dn, school, user, user_dn
from tests.stock_client import clients_bin

ANN = user_dn("ann")


@pytest.fixture
def server(tmp_path):
    with Slapd(tmp_path) as running:
        yield running


@pytest.fixture
def directory(cloud, server):
    return Directory(cloud, server).added()


@pytest.mark.full
def test_the_stock_client_signs_in_and_lists_the_domain(cloud, directory):
    ann, domain = directory.member("ann", "staff"), directory.shown["domain_id"]
    variables = client_env(cloud, "ann", directory.id) | {"OS_USER_DOMAIN_ID": domain, "OS_PASSWORD": PASSWORD}
    token = json.loads(Clients(clients_bin(), variables).openstack("token", "issue", "-f", "json"))
    assert (token["user_id"], token["project_id"]) == (ann.user_id, ann.project_id)
    admin = Clients(clients_bin(), client_env(cloud, "admin", "admin")).openstack
    assert admin("user", "list", "--domain", directory.id, "-f", "value", "-c", "Name").split() == ["ann", "bob"]
    assert "read-only" in admin("user", "create", "--domain", directory.id, "eve", ok=False)
    assert "nova0 ldap add" in cloud.admin.get(f"{V3}/domains/{domain}/config").text


ENDS = {
    "deleted": lambda server: server.admin.delete(ANN),
    "expired": lambda server: server.replace(ANN, shadowExpire=["1"]),
    "left the group": lambda server: server.replace(group_dn("staff"), member=[user_dn("bob")]),
    "group deleted": lambda server: server.admin.delete(group_dn("staff")),
}


@pytest.mark.parametrize("end", ENDS)
def test_a_removal_in_the_directory_ends_the_access(cloud, server, directory, end):
    server.add(group("guests", user_dn("bob")))
    ann = directory.member("ann", "staff")
    key = ok(ann.post(f"{V3}/users/{ann.user_id}/application_credentials", {"application_credential": {"name": "ci"}}))
    assert roles_of(ann) and ask_token(cloud, key).ok
    ENDS[end](server)
    assert not directory.check()
    assert not roles_of(ann) and ask_token(cloud, key).status_code == 401
    assert directory.log_in("ann", project={"id": ann.project_id}).status_code == 401


def test_an_empty_password_is_refused_although_the_server_accepts_it(directory):
    for password in ("", "\u00ad", "\u200b\ufeff", "wrong"):
        assert directory.log_in("ann", password).status_code == 401
    assert directory.log_in("bob", "\0").status_code in (400, 401)
    assert directory.log_in("ann").ok


def test_a_password_reaches_the_server_unchanged(server, directory):
    server.add(user("zoë", userPassword="ﬁ\u00ad²אa🔑".encode()))
    assert directory.log_in("Zoë", "ﬁ\u00ad²אa🔑").ok


def test_filter_characters_in_a_name_are_literal(server, directory):
    for name in ("*", "an*", "ann)(uid=ann", "*)(|(cn=ann", r"\61nn", "ann\\", "(", ANN):
        assert directory.log_in(name).status_code == 401, name
    server.add(user(odd := r"o*(d), \41+d"), group("odd", user_dn(odd)))
    assert directory.groups_of(odd) == ["odd"]


def test_an_account_follows_its_stable_id_and_not_its_name(cloud, server, directory):
    def id_of(name):
        return ok(directory.log_in(name))["token"]["user"]["id"]

    before = id_of("ann")
    server.admin.modify_dn(ANN, "uid=anna")
    server.add(user("ann"), user("admin"))
    assert id_of("ann") != before == id_of("anna") and id_of("admin") != cloud.admin.user_id
    assert ok(ask_token(cloud, by_password(before, PASSWORD)))["token"]["user"]["name"] == "anna"
    assert not directory.check() and directory.active() == {"ann", "anna", "admin", "bob"}


def test_a_shared_name_signs_nobody_in(cloud, server, directory):
    server.add(user("ann", dn=f"uid=ann,{BASE}"))
    assert directory.log_in("ann").status_code == 401
    assert directory.added().shown["warnings"][0].endswith("cannot sign in by name: ann")
    assert ask_token(cloud, by_password(directory.accounts()["ann"]["id"], PASSWORD)).ok
    assert "has the sn of another user" in directory.save(id_attribute="sn", group_filter="(cn=none)").text


def test_a_rule_cannot_select_the_wrong_one_of_two_groups_with_the_same_name(cloud, server, directory):
    ann = directory.member("ann", "staff")
    server.add((f"cn=Staff,{BASE}", group("Staff", user_dn("bob"))[1]))
    assert directory.groups_of("ann") == [group_dn("staff")] and directory.groups_of("bob") == [f"cn=Staff,{BASE}"]
    assert roles_of(ann) and directory.log_in("bob", project={"id": ann.project_id}).status_code == 401


def test_a_login_and_a_listing_find_the_same_nested_groups(server, directory):
    server.add(
        group("a", group_dn("staff"), group_dn("b")),
        group("b", group_dn("A"), group_dn("b"), attribute="uniqueMember"),
        group("posix", "ann", attribute="memberUid"),
        group("above-posix", group_dn("posix")),
        group("spelled", r"UID=\41nn , OU=People,dc=Example,dc=org"),
        group("not-posix", "ANN", "staff", attribute="memberUid"),
        group("not-unique", f"{ANN}#'01'B", attribute="uniqueMember"),
        group("not-hers", user_dn("bob"), user_dn("gone"), rf"uid=ann\,ou=people,{BASE}"),
    )
    assert directory.groups_of("ann") == ["a", "above-posix", "b", "posix", "spelled", "staff"]
    assert directory.added(group_filter="(!(cn=a*))").groups_of("ann") == ["posix", "spelled", "staff"]


def test_disabled_and_expired_users_are_suspended_but_a_lockout_is_not(cloud, tmp_path):
    past, future = "20200101000000Z", "20990101000000Z"
    users = [
        user("locked", pwdAccountLockedTime="000001010000Z"),
        user("ended", pwdEndTime=past),
        user("early", pwdStartTime=future),
        user("expired", shadowExpire="100"),
        user("guessed", pwdAccountLockedTime=past),
        user("current", shadowExpire="-1", pwdStartTime=past, pwdEndTime=future),
    ]
    with Slapd(tmp_path, users) as server:
        directory = Directory(cloud, server).added()
        assert directory.active() == {"guessed", "current"} and directory.log_in("current").ok
        assert {directory.log_in(name).status_code for name in ("locked", "ended", "early", "expired")} == {401}


def test_the_overrides_apply_and_keep_the_accounts(server, directory):
    before = directory.accounts()["ann"]["id"]
    server.replace(ANN, cn=["Ann Lee"], description=["lee@example.org"])
    server.replace(group_dn("staff"), ou=["Teachers"])
    names = {"name_attribute": "cn", "email_attribute": "description", "group_name_attribute": "ou"}
    directory.added(user_base_dn=PEOPLE, group_base_dn=GROUPS, user_filter="(!(uid=bob))", **names)
    assert directory.active() == {"Ann Lee"} and directory.groups_of("Ann Lee") == ["Teachers"]
    assert ok(directory.cloud.admin.get(f"{V3}/users/{before}"))["user"]["email"] == "lee@example.org"
    assert directory.log_in("bob").status_code == 401


def test_a_listing_is_paged_and_a_login_reads_only_its_own_entries(cloud, tmp_path, monkeypatch):
    monkeypatch.setattr(connection, "PAGE_SIZE", 10)
    with Slapd(tmp_path, school(60), "sizelimit size=10 size.prtotal=unlimited") as server:
        directory = Directory(cloud, server).added()
        assert len(directory.active()) == 60
        assert directory.groups_of("s59") == ["course50", "everyone", "students"]
        monkeypatch.setattr(connection, "MAX_ANSWER_BYTES", 500)
        assert directory.log_in("s1").ok and "An answer exceeds" in directory.check()


def test_an_incomplete_listing_suspends_nobody(cloud, tmp_path):
    with Slapd(tmp_path, options="sizelimit size=2 size.prtotal=2") as server:
        directory = Directory(cloud, server).added(group_base_dn=GROUPS)
        server.admin.delete(user_dn("bob"))
        server.admin.modify_dn(GROUPS, "ou=moved")
        assert "noSuchObject" in directory.check()
        server.add(user("cy"), user("di"))
        assert "sizeLimitExceeded" in directory.check()
        assert directory.active() == {"ann", "bob"} and directory.accounts()["ann"]["groups"] == ["staff"]


def test_a_server_without_users_counts_as_failed_and_suspends_nobody(cloud, tmp_path):
    entries = [user(name, entryUUID=str(uuid.uuid4())) for name in ("ann", "bob")] + [group("staff", ANN)]
    entries[-1][1]["entryUUID"] = str(uuid.uuid4())
    with Slapd(tmp_path / "first", entries) as first, Slapd(tmp_path / "second", entries) as second:
        directory = Directory(cloud, first).added(urls=[first.url, second.url], plain_text=True, ca_certificate="")
        ann = directory.member("ann", "staff")
        for name in ("ann", "bob"):
            first.admin.delete(user_dn(name))
        assert directory.log_in("ann").ok and directory.log_in("nobody").status_code == 401
        backend._failed_at.clear()  # Each process learns of a failure by itself.
        assert not directory.check() and roles_of(ann)
        for name in ("ann", "bob"):
            second.admin.delete(user_dn(name))
        assert "has no users" in directory.check() and directory.log_in("ann").status_code == 503
        assert roles_of(ann) and directory.active() == {"ann", "bob"}


def test_the_loss_of_all_groups_is_reported_while_a_rule_needs_one(cloud, server, directory):
    ann = directory.member("ann", "staff")
    server.admin.delete(group_dn("staff"))
    for _ in range(2):
        assert "No user is in a group" in directory.check() and not roles_of(ann)
    ok(cloud.admin.delete(f"{V3}/projects/{ann.project_id}"))
    assert not directory.check()


def test_a_user_with_too_many_groups_does_not_stop_the_import(server, directory, monkeypatch):
    monkeypatch.setattr(backend, "MAX_GROUPS_PER_USER", 1)
    server.add(group("more", ANN), user("cy"))
    assert f"{ANN} is in more than 1 groups" in directory.check() and directory.active() == {"bob", "cy"}
