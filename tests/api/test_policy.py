"""Roles of the operator's own, with the sample file."""

import json
from pathlib import Path

import pytest
from network_requests import make_external, make_floating

from nova0.config import CONF
from nova0.controller.api.application import add_shared
from nova0.controller.auth.policy import WORKFLOW_CALLS

SAMPLE = Path(__file__).parents[2] / "conf/policy.toml.sample"


@pytest.fixture
def load(cloud):
    def of(path):
        CONF.set_override("policy_file", str(path))
        add_shared(cloud.services)

    yield of
    CONF.clear_override("policy_file")
    cloud.services.policy = None


def holder(cloud, role, project):
    cloud.admin.post("/identity/v3/roles", {"role": {"name": role}})
    return cloud.new_user(f"a-{role}", project, role)


@pytest.mark.covers("S349", "S037")
def test_itsec_quarantines_any_server_and_makes_none(cloud, compute, load):
    server, itsec = compute.boot("suspect", networks=[{"uuid": compute.network_id}]), holder(cloud, "itsec", "security")
    assert compute.act(server, "os-stop", http=itsec).status_code == 403, "without the file"
    load(SAMPLE)
    assert server in [one["id"] for one in itsec.get("/v2.1/servers?all_tenants=1").json()["servers"]]
    for action, value in (("removeSecurityGroup", {"name": "default"}), ("lock", None), ("os-stop", None)):
        assert compute.act(server, action, value, http=itsec).status_code == 202
    assert not compute.wait(server, "SHUTOFF").get("security_groups")
    refused = [
        compute.act(server, "unlock"),
        compute.act(server, "os-start", http=itsec),
        itsec.delete(f"/v2.1/servers/{server}"),
        itsec.post("/v2.1/servers", compute.body("mine"), version="2.37"),
        itsec.get("/identity/v3/users"),
    ]
    assert [one.status_code for one in refused] == [403] * 5
    assert cloud.stranger.get(f"/v2.1/servers/{server}").status_code == 404


@pytest.mark.covers("S351", "S107")
def test_netadmin_writes_its_projects_networks_and_nothing_else(cloud, compute, load):
    load(SAMPLE)
    netadmin, groups = holder(cloud, "netadmin", "demo"), "/network/v2.0/security-groups"
    own, foreign = (one.post(groups, {"security_group": {"name": "g"}}).json() for one in (netadmin, cloud.stranger))
    assert own["security_group"]["project_id"] == cloud.demo.project_id
    assert netadmin.delete(f"{groups}/{foreign['security_group']['id']}").status_code == 404
    address = make_floating(netadmin, make_external(cloud.admin, "203.0.113.0/24"))
    assert netadmin.delete(f"/network/v2.0/floatingips/{address['id']}").status_code == 204
    refused = [
        netadmin.put(f"/network/v2.0/quotas/{cloud.demo.project_id}", {"quota": {"network": 99}}),
        netadmin.post("/network/v2.0/networks", {"network": {"name": "n", "shared": True}}),
        netadmin.get("/v2.1/servers"),
    ]
    assert [one.status_code for one in refused] == [403] * 3


def test_a_service_sends_events_about_any_server_and_does_not_see_it(cloud, compute):
    server, service = compute.boot("theirs"), cloud.new_user("neutron", "service", "service")
    body = {"events": [{"name": "network-changed", "server_uuid": server}]}
    codes = [
        one.post("/v2.1/os-server-external-events", body).status_code for one in (service, cloud.admin, cloud.demo)
    ]
    assert codes == [200, 200, 403] and service.get(f"/v2.1/servers/{server}").status_code == 403


@pytest.mark.parametrize(
    ("text", "words"),
    [
        ('[a]\ncalls = ["compute GET /srevers"]', r"\[a\]: 'compute GET /srevers' does not match any API call"),
        ('[a]\ncalls = ["compute POST /flavors"]', "needs everywhere = true"),
        ("[a]\ncalls = []\nevrywhere = true", r"\[a\]: .*evrywhere"),
        ("calls = []", "Expected `object`"),
        ("[a", "policy.toml: "),
        (None, "No such file"),
    ],
)
def test_a_file_that_can_not_be_meant_so_is_refused_with_its_place(load, tmp_path, text, words):
    if text:
        (tmp_path / "policy.toml").write_text(text)
    with pytest.raises(ValueError, match=words):
        load(tmp_path / "policy.toml")


def test_no_file_shows_credentials_or_lets_a_role_promote_itself(cloud, load, tmp_path):
    (tmp_path / "policy").write_text('[audit]\ncalls = ["* GET *"]\neverywhere = true\n[local]\ncalls = ["identity *"]')
    load(tmp_path / "policy")
    audit, local = holder(cloud, "audit", "demo"), holder(cloud, "local", "demo")
    assert audit.get(f"/identity/v3/credentials?user_id={cloud.admin.user_id}").status_code == 403
    manager = audit.get("/identity/v3/roles?name=manager").json()["roles"][0]["id"]
    assert (
        local.put(f"/identity/v3/projects/{local.project_id}/users/{local.user_id}/roles/{manager}").status_code == 403
    )


def test_a_role_gets_a_workflow_through_its_parts_but_not_through_a_compute_wildcard(cloud, load, tmp_path):
    parts, file = json.dumps(sorted(set().union(*WORKFLOW_CALLS.values()))), tmp_path / "policy.toml"
    file.write_text(f'[parts]\neverywhere = true\ncalls = {parts}\n[wide]\neverywhere = true\ncalls = ["compute *"]')
    load(file)
    user, wide, url = holder(cloud, "parts", "demo"), holder(cloud, "wide", "to-purge"), "/nova0/v1/operations"
    assert wide.post(f"{url}/drain", {"host": "unknown"}).status_code == 404
    assert wide.post(f"{url}/purge", {"project_id": cloud.demo.project_id}).status_code == 403
    assert user.get(f"/nova0/v1/inventory?project_id={wide.project_id}").status_code == 200
    id = user.post(f"{url}/purge", {"project_id": wide.project_id}).json()["operation"]["id"]
    assert [one.get(f"{url}/{id}").status_code for one in (user, cloud.demo)] == [200, 404]
