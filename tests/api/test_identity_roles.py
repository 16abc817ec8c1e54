"""Who has which role where: by groups, inherited, implied; and what readers and managers may do with that."""

import pytest

from nova0.controller.identity import access
from nova0.controller.identity.service import role_assignments
from tests.api.identity_requests import V3, ask_token, by_password, give, logged_in, make, member, role_id, roles_of


def listed(http, query):
    answer = http.get(f"{V3}/role_assignments?{query}")
    assert answer.status_code == 200, answer.text
    return answer.json()["role_assignments"]


def test_a_member_of_a_group_has_its_roles_as_long_as_it_is_one(cloud):
    admin = cloud.admin
    user, group, project = (make(admin, kind) for kind in ("user", "group", "project"))
    give(cloud, f"projects/{project}", f"groups/{group}", "member")
    membership = f"{V3}/groups/{group}/users/{user}"
    assert (admin("HEAD", membership).status_code, admin.put(membership).status_code) == (404, 204)
    mine = logged_in(cloud, user, project=project)
    assert roles_of(mine) == ["member", "reader"]
    assert [one["id"] for one in mine.get(f"{V3}/auth/projects").json()["projects"]] == [project]
    assert [one["id"] for one in mine.get(f"{V3}/users/{user}/groups").json()["groups"]] == [group]
    assert listed(admin, f"user.id={user}") == []
    in_effect = listed(admin, f"scope.project.id={project}&effective&include_names")
    assert [(one["user"]["id"], one["role"]["name"]) for one in in_effect] == [(user, "member"), (user, "reader")]
    assert in_effect[0]["links"]["membership"].endswith(membership)
    assert admin.delete(membership).status_code == 204 and roles_of(mine) is None
    assert admin.delete(f"{V3}/groups/{group}").status_code == 204
    assert listed(admin, f"scope.project.id={project}") == []


@pytest.mark.parametrize("kind", ["domain", "project"])
def test_an_inherited_role_holds_below_its_target_and_not_on_it(cloud, kind):
    admin = cloud.admin
    user, domain = make(admin, "user"), make(admin, "domain")
    top = make(admin, "project", domain_id=domain)
    leaf = make(admin, "project", parent_id=make(admin, "project", parent_id=top))
    target = {"domain": domain, "project": top}[kind]
    path = f"{V3}/OS-INHERIT/{kind}s/{target}/users/{user}/roles/{role_id(cloud, 'reader')}/inherited_to_projects"
    assert admin.put(path).status_code == 204
    mine = logged_in(cloud, user, project=leaf)
    for scope in ({kind: {"id": target}}, {"project": {"id": admin.project_id}}):
        assert ask_token(cloud, by_password(user), scope).status_code == 401
    projects = mine.get(f"{V3}/auth/projects").json()["projects"]
    assert len(projects) == len(listed(admin, f"user.id={user}&effective")) == (3 if kind == "domain" else 2)
    assert listed(admin, f"user.id={user}")[0]["links"]["assignment"].endswith(path)
    assert admin.delete(path).status_code == 204 and roles_of(mine) is None


def test_projects_lie_in_one_another_five_deep_and_go_from_the_leaves(cloud):
    admin, line = cloud.admin, [make(cloud.admin, "project")]
    for _ in range(4):
        line.append(make(admin, "project", parent_id=line[-1]))
    a, b, c, d, e = line
    assert admin.post(f"{V3}/projects", {"project": {"name": "deep", "parent_id": e}}).status_code == 403
    elsewhere = {"name": "odd", "parent_id": a, "domain_id": make(admin, "domain")}
    assert admin.post(f"{V3}/projects", {"project": elsewhere}).status_code == 400
    shown = admin.get(f"{V3}/projects/{c}?parents_as_ids&subtree_as_ids").json()["project"]
    assert (shown["parents"], shown["subtree"]) == ({b: {a: {"default": None}}}, {d: {e: None}})

    def enable(project, enabled):
        return admin.patch(f"{V3}/projects/{project}", {"project": {"enabled": enabled}}).status_code

    assert [enable(d, False), enable(e, False), enable(d, False), enable(e, True)] == [403, 200, 200, 403]
    assert [admin.delete(f"{V3}/projects/{one}").status_code for one in (d, e, d)] == [403, 204, 204]


def test_a_domain_is_a_project_too(cloud):
    admin = cloud.admin
    domain = make(admin, "project", is_domain=True, enabled=False)
    assert admin.get(f"{V3}/domains/{domain}").json()["domain"]["enabled"] is False
    for query, is_there in (("", False), ("?is_domain=true", True)):
        assert (domain in admin.get(f"{V3}/projects{query}").text) == is_there
    made = {kind: make(admin, kind, domain_id=domain) for kind in ("group", "role", "user", "project")}
    assert admin.delete(f"{V3}/projects/{domain}").status_code == 204
    assert {admin.get(f"{V3}/{kind}s/{id}").status_code for kind, id in made.items()} == {404}


def test_a_role_gives_what_it_implies_and_a_domains_role_only_that(cloud):
    admin, mine = cloud.admin, member(cloud, "reader")
    ours, outer = make(admin, "role", domain_id="default", name="admin"), make(admin, "role", name="teacher")

    def imply(prior, implied, method="PUT"):
        return admin(method, f"{V3}/roles/{prior}/implies/{implied}").status_code

    assert admin.put(f"{V3}/projects/{mine.project_id}/users/{mine.user_id}/roles/{ours}").status_code == 204
    assert roles_of(mine) == ["reader"], "its name is nothing to a token"
    assert (imply(ours, outer), imply(outer, role_id(cloud, "member"))) == (201, 201)
    assert roles_of(mine) == ["member", "reader", "teacher"]
    assert [imply(outer, role_id(cloud, "admin")), imply(outer, ours), imply(outer, outer)] == [403, 403, 400]
    assert imply(role_id(cloud, "reader"), outer) == 400, "a circle through rules that are built in"
    assert imply(role_id(cloud, "member"), role_id(cloud, "reader"), "DELETE") == 403
    assert admin.put(f"{V3}/system/users/{mine.user_id}/roles/{ours}").status_code == 403
    assert admin.delete(f"{V3}/roles/{outer}").status_code == 204 and roles_of(mine) == ["reader"]
    assert admin.delete(f"{V3}/roles/{ours}").status_code == 204


def test_a_reader_of_the_system_sees_all_but_secrets_and_changes_nothing(cloud):
    user = make(cloud.admin, "user")
    give(cloud, "system", f"users/{user}", "manager")
    mine = logged_in(cloud, user, system=True)
    for path in ("users", "projects", "domains", "groups", "roles", "role_assignments", "OS-TRUST/trusts"):
        assert (mine.get(f"{V3}/{path}").status_code, cloud.demo.get(f"{V3}/{path}").status_code) == (200, 403), path
    assert mine.get(f"{V3}/credentials?user_id={cloud.demo.user_id}").status_code == 403
    assert mine.post(f"{V3}/users", {"user": {"name": "never"}}).status_code == 403
    assert mine.put(f"{V3}/system/users/{user}/roles/{role_id(cloud, 'member')}").status_code == 403


@pytest.fixture
def managed(cloud):
    """A domain, and its manager."""
    domain = make(cloud.admin, "domain")
    user = make(cloud.admin, "user", domain_id=domain)
    give(cloud, f"domains/{domain}", f"users/{user}", "manager")
    return domain, logged_in(cloud, user, domain=domain)


def test_a_manager_of_a_domain_has_that_and_no_other(cloud, managed):
    domain, manager = managed
    user, group, project = (make(manager, kind) for kind in ("user", "group", "project"))
    assert manager.put(f"{V3}/groups/{group}/users/{user}").status_code == 204
    assert manager.put(f"{V3}/projects/{project}/groups/{group}/roles/{role_id(cloud, 'member')}").status_code == 204
    assert manager.patch(f"{V3}/users/{user}", {"user": {"email": "a@b"}}).status_code == 200
    for kind in ("users", "groups", "projects"):
        assert {one["domain_id"] for one in manager.get(f"{V3}/{kind}").json()[kind]} == {domain}
    assert len(listed(manager, "")) == 2 and listed(manager, "scope.domain.id=default") == []
    demo, reader = cloud.demo, role_id(cloud, "reader")
    for method, path, body in (
        ("GET", f"users/{demo.user_id}", None),
        ("GET", "users/nobody", None),
        ("PATCH", f"users/{manager.user_id}", {"user": {"options": {"multi_factor_auth_enabled": False}}}),
        ("PATCH", f"users/{manager.user_id}", {"user": {"password": "without the old one"}}),
        ("POST", "users", {"user": {"name": "x", "domain_id": "default"}}),
        ("POST", "projects", {"project": {"name": "x", "parent_id": demo.project_id}}),
        ("POST", "projects", {"project": {"name": "x", "is_domain": True}}),
        ("PATCH", f"projects/{domain}", {"project": {"name": "mine"}}),
        ("DELETE", f"projects/{demo.project_id}", None),
        ("PUT", f"projects/{demo.project_id}/tags/mine", None),
        ("PUT", f"groups/{group}/users/{demo.user_id}", None),
        ("PUT", f"projects/{demo.project_id}/users/{user}/roles/{reader}", None),
        ("PUT", f"system/users/{user}/roles/{reader}", None),
        ("PUT", f"projects/{project}/users/{user}/roles/{role_id(cloud, 'admin')}", None),
        ("PUT", f"projects/{project}/users/{user}/roles/{role_id(cloud, 'service')}", None),
    ):
        assert manager(method, f"{V3}/{path}", json=body).status_code == 403, (method, path)


@pytest.mark.parametrize("by", ["a role", "a group", "a role elsewhere", "a trust"])
def test_a_manager_takes_over_no_user_that_has_more_than_it(cloud, managed, by):
    _, manager = managed
    user, group, project = (make(manager, kind) for kind in ("user", "group", "project"))
    if by == "a role":
        give(cloud, f"projects/{project}", f"users/{user}", "admin")
    elif by == "a role elsewhere":
        give(cloud, f"projects/{cloud.demo.project_id}", f"users/{user}", "reader")
    elif by == "a group":
        manager.put(f"{V3}/groups/{group}/users/{user}")
        give(cloud, f"projects/{project}", f"groups/{group}", "admin")
        assert manager.put(f"{V3}/groups/{group}/users/{manager.user_id}").status_code == 403
    else:
        trust = {"trustor_user_id": cloud.admin.user_id, "trustee_user_id": user, "impersonation": True}
        assert cloud.admin.post(f"{V3}/OS-TRUST/trusts", {"trust": trust}).status_code == 201
    assert manager.patch(f"{V3}/users/{user}", {"user": {"password": "mine now"}}).status_code == 403
    if by in ("a role", "a group"):
        assert manager.patch(f"{V3}/projects/{project}", {"project": {"enabled": False}}).status_code == 403
        assert manager.delete(f"{V3}/projects/{project}").status_code == 403
    assert manager.delete(f"{V3}/users/{user}").status_code == (204 if by == "a trust" else 403)


def test_a_manager_makes_and_lists_within_bounds(cloud, managed, monkeypatch):
    domain, manager = managed
    monkeypatch.setattr(access, "MAX_PER_DOMAIN", 1)
    monkeypatch.setattr(role_assignments, "MAX_STEPS", 4)
    for kind in ("group", "project"):
        make(manager, kind)
    for kind in ("user", "group", "project"):
        assert "at most 1" in manager.post(f"{V3}/{kind}s", {kind: {"name": "more"}}).text
        make(cloud.admin, kind, domain_id=domain)
    assert "too many" in manager.get(f"{V3}/role_assignments?effective").text


@pytest.mark.covers("S350")
def test_a_manager_of_a_project_adds_users_to_it(cloud):
    manager, user = member(cloud, "manager"), make(cloud.admin, "user", name="newcomer")
    assert [one["id"] for one in manager.get(f"{V3}/users?name=newcomer").json()["users"]] == [user]
    assert manager.get(f"{V3}/users").status_code == manager.get(f"{V3}/users?name__contains=e").status_code == 403

    def grant(http, project, role):
        return http.put(f"{V3}/projects/{project}/users/{user}/roles/{role_id(cloud, role)}").status_code

    assert [grant(manager, manager.project_id, role) for role in ("admin", "member")] == [403, 204]
    added = logged_in(cloud, user, project=manager.project_id)
    assert (grant(added, manager.project_id, "manager"), grant(manager, cloud.demo.project_id, "member")) == (403, 403)
    assert {one["user"]["id"] for one in listed(manager, "")} == {user, manager.user_id}
    assert manager.patch(f"{V3}/users/{user}", {"user": {"password": "mine now"}}).status_code == 403
    assert manager.delete(f"{V3}/projects/{manager.project_id}").status_code == 403
