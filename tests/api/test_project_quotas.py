"""One route shows and sets the quotas of all services, and each refusal names the command that lifts it."""

import re
import shlex
import uuid

import pytest
from test_image import V2, make, upload

from nova0.controller.identity import parent_copies
from nova0.controller.quota import remedy
from nova0.controller.quota.enforcement import Excess
from nova0.controller.specs import registry


@pytest.fixture
def member(cloud):
    name = f"p{uuid.uuid4().hex[:8]}"
    made = cloud.new_user(f"u-{name}", name, "member")
    made.name, made.path = name, f"/nova0/v1/quotas/{made.project_id}"
    return made


def quotas(answer):
    assert answer.status_code == 200, answer.text
    return {one["name"]: (one["limit"], one["used"]) for one in answer.json()["quotas"]}


def obey(cloud, member, refusal):
    """Apply the commands in a refusal through the API, and return their number."""
    commands = re.findall("`nova0 quota ([^`]+)`", refusal.text)
    for project, *words in map(shlex.split, commands):
        assert project in (member.name, member.project_id)
        query = f"?user_id={words[-1]}" if "--user" in words else ""
        limits = {name: int(limit) for name, limit in (word.split("=") for word in words if "=" in word)}
        quotas(cloud.admin.put(member.path + query, {"limits": limits}))
    return len(commands)


def test_every_declared_quota_is_shown_set_and_reset(cloud, member):
    declared = {one.name: one.default for spec in registry.specs() for one in spec.quotas}
    before = quotas(member.get(member.path))
    assert {name: before[name][0] for name in declared} == declared
    assert (before["instances"], before["dns_zones"], before["metadata_items"]) == ((10, 0), (10, 0), (128, None))
    changed = quotas(cloud.admin.put(member.path, {"limits": dict.fromkeys(before, 7)}))
    assert {limit for limit, _ in changed.values()} == {7}
    assert member.get(f"/volume/v3/os-quota-sets/{member.project_id}").json()["quota_set"]["volumes___DEFAULT__"] == 7
    assert member.get(f"/network/v2.0/quotas/{member.project_id}").json()["quota"]["port"] == 7
    assert quotas(cloud.admin.put(member.path, {"limits": dict.fromkeys(before)})) == before


def test_only_an_administrator_sets_quotas_and_a_bad_request_changes_none(cloud, member):
    ok = {"instances": 3}
    assert member.put(member.path, {"limits": ok}).status_code == cloud.demo.get(member.path).status_code == 403
    assert member.get(f"{member.path}?user_id={cloud.demo.user_id}").status_code == 403
    assert cloud.admin.put("/nova0/v1/quotas/default", {"limits": ok}).status_code == 404
    for bad in ({"nothing": 1}, {"cores": -2}, {"cores": 2**31}, {"cores": "1"}):
        assert cloud.admin.put(member.path, {"limits": ok | bad}).status_code == 400
    assert cloud.admin.put(f"{member.path}?user_id={member.user_id}", {"limits": {"port": 1}}).status_code == 400
    assert quotas(member.get(member.path))["instances"] == (10, 0)


def test_a_member_does_not_see_the_quotas_of_a_private_volume_type(cloud, member):
    cloud.admin.post("/volume/v3/types", {"volume_type": {"name": "hidden", "os-volume-type-access:is_public": False}})
    assert "volumes_hidden" in quotas(cloud.admin.get(member.path)).keys() - quotas(member.get(member.path)).keys()


def test_the_limits_of_the_project_and_of_the_user_each_get_a_command(cloud, member):
    def create():
        return member.post("/v2.1/os-server-groups", {"server_group": {"name": "g", "policies": ["affinity"]}})

    for query in ("", f"?user_id={member.user_id}"):
        quotas(cloud.admin.put(member.path + query, {"limits": {"server_groups": 0}}))
    refusal = create()
    assert refusal.json()["forbidden"]["message"].startswith("Quota exceeded, too many server groups. To raise")
    assert obey(cloud, member, refusal) == 2 and create().status_code == 200


REQUESTS = {
    "key_pairs": lambda http: http.post("/v2.1/os-keypairs", {"keypair": {"name": "k"}}),
    "image_property_quota": lambda http: http.post(V2 + "/images", {"a": "b"}),
    "image_size_total": lambda http: upload(http, make(http), bytes(3 << 20)),
    "secrets_size_kb": lambda http: http.post(
        "/key-manager/v1/secrets", {"payload": "x" * 3000, "payload_content_type": "text/plain"}
    ),
    "gigabytes": lambda http: http.post("/volume/v3/volumes", {"volume": {"size": 5}}),
    "per_volume_gigabytes": lambda http: http.post("/volume/v3/volumes", {"volume": {"size": 5}}),
    "volumes___DEFAULT__": lambda http: http.post("/volume/v3/volumes", {"volume": {"size": 5}}),
}


@pytest.mark.parametrize("name", REQUESTS)
def test_the_command_of_a_refusal_lifts_it(cloud, member, name):
    """The contract suite verifies this for the quotas that count resources."""
    quotas(cloud.admin.put(member.path, {"limits": {name: 0}}))
    refusal = REQUESTS[name](member)
    assert refusal.status_code in (403, 413) and f"`nova0 quota {member.name} {name}=" in refusal.text
    assert obey(cloud, member, refusal) == 1 and REQUESTS[name](member).ok


def test_a_command_names_the_project_by_id_unless_its_name_is_plain_and_unique(cloud, member):
    def named(project_id):
        return cloud.store.read(lambda: remedy.for_project(project_id, [Excess("cores", 1, 4, 4)])).split("`")[1]

    def project(name, **more):
        return cloud.admin.post("/identity/v3/projects", {"project": {"name": name, **more}}).json()["project"]["id"]

    assert named(member.project_id) == f"nova0 quota {member.name} cores=8"
    domain = cloud.admin.post("/identity/v3/domains", {"domain": {"name": member.name}}).json()["domain"]["id"]
    for id in (project(member.name, domain_id=domain), member.project_id, project("$(id)"), project("--reset")):
        assert named(id) == f"nova0 quota {id} cores=8"
    assert "cores=-1`" in remedy.by_id("p", [Excess("cores", 2**31, 0, 4)])


def test_a_cell_says_that_its_own_administrator_must_act(cloud):
    domain_id = uuid.uuid4().hex
    cloud.store.write(lambda: parent_copies.ensure_domain(domain_id))
    id = cloud.admin.post("/identity/v3/projects", {"project": {"name": "far", "domain_id": domain_id}}).json()[
        "project"
    ]["id"]
    text = cloud.store.read(lambda: remedy.for_project(id, [Excess("port", 1, 4, 4)]))
    assert text.endswith(f"an administrator of the cell runs `nova0 quota {id} port=8`.")
