"""The commands that give the groups of a provider roles, own projects and classes."""

import json
import shlex

import gevent
import pytest
from cell_tree import tree_of

from nova0.cli.main import main
from nova0.controller.auth import expiry
from nova0.controller.errors import ApiError
from nova0.controller.federation import own_projects
from tests.api.external_accounts import SSO, Provider, ok
from tests.api.identity_requests import V3, roles_of
from tests.api.served import PASSWORD


@pytest.fixture
def idp(cloud):
    made = Provider(cloud)
    yield made
    cloud.admin.delete(f"{SSO}/providers/{made.id}")


@pytest.fixture
def nova0(cloud, tmp_path, monkeypatch, capsys):
    auth = {"auth_url": f"{cloud.url}{V3}", "username": "admin", "password": PASSWORD, "project_name": "admin"}
    auth |= {"user_domain_id": "default", "project_domain_id": "default"}
    (tmp_path / "clouds.yaml").write_text(
        json.dumps({"clouds": {"test": {"auth": auth, "cacert": cloud.nobody.ca or None}}})
    )
    monkeypatch.setenv("OS_CLIENT_CONFIG_FILE", str(tmp_path / "clouds.yaml"))
    monkeypatch.setenv("NOVA0_STATE_PATH", str(tmp_path / "state"))
    monkeypatch.setenv("OS_CLOUD", "test")

    def run(line, code=0):
        result, output = main(shlex.split(line)), capsys.readouterr()
        run.stderr = output.err
        assert result == code, output
        return output.out or output.err

    return run


def instances(user):
    return ok(user.get(f"/v2.1/os-quota-sets/{user.project_id}"))["quota_set"]["instances"]


def test_a_rule_applies_to_known_members_at_once(cloud, idp, nova0):
    with pytest.raises(ApiError, match="sent these groups: /staff"):
        idp.sign_in("ann", "/staff", needs_role=True)
    assert "(1 known member)" in nova0("sso-rule add /staff --project demo --role reader")
    ann = idp.sign_in("ann", "/staff", project=cloud.demo.project_id)
    assert roles_of(ann) == ["reader"] and "/staff" in nova0("sso-rule list")
    assert "unchecked" in nova0(f"sso users {idp.id} ann") and "1 active of 1" in nova0(f"sso show {idp.id}")
    assert "only to --own-project" in nova0("sso-rule add /staff --project demo --quota cores=1", 2)
    assert "no such rule" in nova0("sso-rule rm /staff --project demo --role member", 1)
    nova0("sso-rule rm /staff --project demo")
    assert roles_of(ann) is None
    nova0(f"sso set {idp.id} --disable --authorization-ttl 3d")
    assert "disabled" in nova0("sso list")
    nova0(f"sso rm {idp.id} --yes")
    assert "no identity provider" in nova0("sso-rule add staff --project demo", 1)


def test_a_group_defines_a_class_from_its_start_to_its_removal(cloud, idp, nova0):
    nova0("class add --group os101 --quota instances=2 --quota ram=2G --quota volumes=1 --quota images=1")
    assert "(group os101)" in nova0("class list")
    ann, again = (job.get() for job in [gevent.spawn(idp.sign_in, "ann", "os101") for _ in range(2)])
    assert ann.project_id == again.project_id and instances(ann) == 2 and not idp.sign_in("outsider").project_id
    assert [one["name"] for one in ok(ann.get("/network/v2.0/networks"))["networks"]] == ["private"]
    assert [(one["user"], one["project"]) for one in json.loads(nova0("class list os101 --json"))] == [
        ("ann", "os101-ann")
    ]
    nova0("class add --group os101 --quota instances=3 --role reader")
    assert instances(ann) == 3 and roles_of(ann) == ["reader"]
    idp.confirm("ann")
    assert roles_of(ann) is None and idp.sign_in("ann", "os101").project_id == ann.project_id
    nova0("class expire os101 now")
    assert roles_of(ann) is None and not idp.sign_in("late", "os101").project_id
    nova0("class expire os101 never")
    assert roles_of(ann) and instances(idp.sign_in("late", "os101")) == 3
    nova0("class rm os101 --yes")
    assert cloud.admin.get(f"{V3}/projects/{ann.project_id}").status_code == 404
    assert not idp.sign_in("ann", "os101").project_id and "no rules" in nova0("sso-rule list")


def test_an_expired_class_does_not_hide_another_project(idp, nova0):
    nova0("class add --group algebra")
    nova0("sso-rule add algebra --project demo")
    idp.sign_in("ann", "algebra")
    nova0("class expire algebra now")
    projects = ok(idp.sign_in("ann", "algebra").get(f"{V3}/auth/projects"))["projects"]
    assert [one["name"] for one in projects] == ["demo", "algebra-ann"]


@pytest.mark.full
def test_an_own_project_has_servers_in_a_cell_until_its_access_ends(tmp_path):
    with tree_of(tmp_path, east="top") as tree:
        idp = Provider(tree.top)
        ok(tree.top.admin.put(f"{SSO}/classes/os101", {"class": {"group": "students"}}))
        ann = idp.sign_in("ann", "students")
        paths = (f"/v2.1/servers/{tree.boot('east', ann)}", "/cells/east/network/v2.0/networks")
        assert all(ann.get(path).ok for path in paths)
        idp.confirm("ann")
        assert {ann.get(path).status_code for path in paths} == {401}


def test_a_class_without_sign_ins_can_be_removed(idp, nova0):
    nova0("class add --group empty")
    nova0("class rm empty --yes")
    assert "no rules" in nova0("sso-rule list")


def test_each_user_gets_one_own_project_that_expires(cloud, idp, nova0, monkeypatch):
    taken = ok(cloud.admin.post(f"{V3}/projects", {"project": {"name": "trial-ann"}}))["project"]["id"]
    nova0("sso-rule add '*' --own-project trial --lifetime 30d --expires 90d")
    earliest = expiry.parse("30d")
    ann, bob = idp.sign_in("ann"), idp.sign_in("bob")
    assert len({taken, ann.project_id, bob.project_id}) == 3
    assert earliest <= expiry.of(ok(ann.get(f"{V3}/projects/{ann.project_id}"))["project"]) <= expiry.parse("30d")
    monkeypatch.setattr(own_projects, "MAX_ROWS", 2)
    with pytest.raises(ApiError, match="at most 2 projects"):
        idp.sign_in("third")
    operation = ok(cloud.admin.post("/nova0/v1/operations/purge", {"project_id": ann.project_id}))["operation"]
    nova0(f"operation wait {operation['id']}")
    assert not idp.sign_in("ann").project_id
    nova0("sso-rule rm '*' --own-project trial")
    assert roles_of(bob) is None and cloud.admin.get(f"{V3}/projects/{bob.project_id}").ok


def test_a_grant_of_admin_warns_and_is_a_health_issue_if_it_applies_to_everyone(cloud, idp, nova0):
    def issues():
        return [one for one in ok(cloud.admin.get("/nova0/v1/troubles"))["troubles"] if idp.id in one["host"]]

    nova0("sso-rule add '*' --project demo --role manager")
    assert not nova0.stderr
    assert json.loads(nova0("sso-rule add staff --project demo --role admin --json"))["role"] == "admin"
    assert "whole cloud" in nova0.stderr and "manager" in nova0.stderr and not issues()
    nova0("sso-rule add '*' --project demo --role admin")
    [issue] = issues()
    assert "whole cloud" in issue["what"]
    nova0("sso-rule rm '*' --project demo --role admin")
    assert not issues()


def test_only_an_oidc_provider_has_a_maximum_session_age(cloud, idp, nova0):
    for text, seconds in ("30d", 30 * 86400), ("never", None):
        assert json.loads(nova0(f"sso set {idp.id} --max-session-age {text} --json"))["max_session_age"] == seconds
    directory = Provider(cloud, "ldap")
    assert "only to OpenID Connect" in nova0(f"sso set {directory.id} --max-session-age 30d", 1)
    nova0(f"sso rm {directory.id} --yes")
