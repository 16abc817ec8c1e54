"""Requests that stock clients send get the answers that Keystone gives."""

import gevent
import pytest
from identity_requests import V3, ask_token, by_password, holder, logged_in, make, member, role_id
from test_identity_delegation import by_credential, by_trust, trust_of

from nova0.controller.auth import attempts
from nova0.controller.db.identity_tables import UserRow


def exchange(cloud, http, scope=None):
    return ask_token(cloud, {"token": {"id": http.token}}, scope).status_code


@pytest.mark.parametrize("kind", ["project", "user", "group", "domain", "role"])
def test_lists_are_paged(cloud, kind):
    for number in range(3):
        make(cloud.admin, kind, name=f"paged{number}")
    path, pages = f"{V3}/{kind}s?limit=2&name__startswith=paged", []
    while path:
        answer = cloud.admin.get(path.removeprefix(cloud.url)).json()
        pages.append([one["name"] for one in answer[f"{kind}s"]])
        path = answer["links"]["next"]
    assert pages == [["paged0", "paged1"], ["paged2"]]
    assert [cloud.admin.get(f"{V3}/{kind}s?{query}").status_code for query in ("marker=x", "limit=x")] == [404, 400]


def test_a_trusts_token_makes_no_other_token(cloud):
    trustee = member(cloud)
    assert exchange(cloud, holder(cloud, by_trust(cloud, trustee, trust_of(member(cloud), trustee)))) == 403


def test_some_tokens_cannot_change_their_scope(cloud):
    robot, system = by_credential(cloud, member(cloud)), logged_in(cloud, cloud.admin.user_id, system=True)
    assert exchange(cloud, robot, {"project": {"id": robot.project_id}}) == 403
    assert exchange(cloud, system, {"project": {"id": cloud.admin.project_id}}) == 403
    assert exchange(cloud, robot) == exchange(cloud, system, {"system": {"all": True}}) == 201


def test_a_revoked_token_is_not_found(cloud):
    user = member(cloud)
    assert user.delete(f"{V3}/auth/tokens", headers={"X-Subject-Token": user.token}).ok
    assert exchange(cloud, user) == 404


def test_an_application_credential_takes_empty_values(cloud):
    user = member(cloud)
    assert by_credential(cloud, user, secret="", system=None, roles=None, expires_at="").user_id == user.user_id


def test_role_names_are_compared_without_case(cloud):
    make(cloud.admin, "role", name="Member")
    assert member(cloud, "Member").get("/v2.1/servers").status_code == 200
    implied = make(cloud.admin, "role", name="Admin")
    assert cloud.admin.put(f"{V3}/roles/{role_id(cloud, 'member')}/implies/{implied}").status_code == 403


@pytest.mark.parametrize(("accounts", "logins"), [(12, 12), (1, 12), pytest.param(100, 100, marks=pytest.mark.full)])
def test_a_class_that_logs_in_at_once_on_a_slow_machine_succeeds(cloud, monkeypatch, accounts, logins):
    def copies_of_demo():
        demo = UserRow.known("id", cloud.demo.user_id).__data__
        names = [f"student{accounts}-{number}" for number in range(accounts)]
        return [UserRow.create(**demo | {"id": name, "name": name}).id for name in names]

    assert cloud.demo.token
    users = cloud.store.write(copies_of_demo) * (logins // accounts)
    monkeypatch.setattr(attempts, "QUEUED_S", 0.02)  # One hash takes longer than this.
    jobs = [gevent.spawn(ask_token, cloud, by_password(user), timeout=attempts.MAX_WAIT_S) for user in users]
    assert [job.get().status_code for job in jobs] == [201] * logins
