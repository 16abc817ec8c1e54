"""A cell's region refuses the same roles as the parent's own APIs."""

import re
from functools import partial

import pytest
from cell_tree import ok, tree_of

from nova0.config import CONF
from nova0.controller.api.application import add_shared, mounted_apis
from nova0.controller.cells.tables import CellCopyRow
from nova0.controller.db.network_tables import SecurityGroupRow
from tests.waiting import wait_until

NOWHERE = "11111111-2222-4333-8444-555555555555"


@pytest.fixture(scope="module")
def tree(tmp_path_factory):
    with tree_of(tmp_path_factory.mktemp("roles"), east="top", far="east") as made:
        yield made


def routes(cloud, *mounts):
    """Yield each route of these APIs, with a path in which every ID is unknown."""
    for mount, api in mounted_apis(cloud.services):
        for variants in api.variants.values() if mount in mounts else ():
            for route in variants:
                yield route, mount + re.sub("<[^>]*>", NOWHERE, route.path)


def user_with_role(cloud, role):
    cloud.admin.post("/identity/v3/roles", {"role": {"name": role}})
    return cloud.new_user(f"a-{role}", "demo", role)


def test_every_forwarded_route_refuses_the_same_roles_as_the_parent(tree):
    users = {"reader": tree.top.reader, "guest": user_with_role(tree.top, "guest")}
    compared = 0
    for route, path in routes(tree.top, "/network/v2.0", "/volume/v3"):
        version = f"volume {min(route.until, type(route.until)(3, 71))}"
        more = {"json": {route.action or "x": {}}} if route.method in ("POST", "PUT") else {}
        more["headers"] = {"OpenStack-API-Version": version}
        for role, user in users.items() if route.needs != "public" and route.path != "/" else ():
            if role == "guest" and route.method != "GET" and route.needs != "any":
                continue  # The reader covers these.
            here, there = (user(route.method, region + path, **more) for region in ("", "/cells/east"))
            assert (here.status_code == 403) == (there.status_code == 403), (role, route.method, path, there.text)
            compared += here.status_code == 403
    assert compared > 200


def test_a_reader_does_not_create_a_network_in_a_cell(tree):
    reader, root = tree.top.reader, "/cells/east/network/v2.0"
    for method, suffix in (("GET", ""), ("HEAD", ""), ("GET", ".json"), ("GET", "/")):
        assert reader(method, f"{root}/auto-allocated-topology/{reader.project_id}{suffix}").status_code == 403
    assert ok(reader.get(f"{root}/networks"))["networks"] == []
    assert reader.get(f"{root}/unknown").status_code == 404


def test_only_a_member_creates_the_default_security_group_in_cells(tree):
    def groups():
        rows = partial(SecurityGroupRow.where, "project_id = ?", reader.project_id)
        return [[row.id for row in cloud.store.read(rows)] for cloud in tree.clouds.values()]

    unconfirmed = partial(CellCopyRow.where, "version = ''")
    reader = tree.top.new_user("auditor", "untouched", "reader")
    path = "/cells/east/cells/far/network/v2.0/security-groups"
    assert ok(reader.get(path))["security_groups"] == []
    assert groups() == [[], [], []]
    wait_until(lambda: not any(cloud.store.read(unconfirmed) for cloud in tree.clouds.values()))
    [default] = ok(tree.top.new_user("worker", "untouched", "member").get(path))["security_groups"]
    assert groups() == [[default["id"]]] * 3


def test_the_parents_policy_file_applies_in_a_cell(tree, tmp_path, request):
    (path := tmp_path / "policy.toml").write_text('[cabler]\ncalls = ["network POST /networks"]\n')
    CONF.set_override("policy_file", str(path))
    request.addfinalizer(lambda: CONF.clear_override("policy_file"))
    request.addfinalizer(lambda: setattr(tree.top.services, "policy", None))
    add_shared(tree.top.services)
    cabler, networks = user_with_role(tree.top, "cabler"), "/cells/east/network/v2.0/networks"
    id = ok(cabler.post(networks, {"network": {"name": "lab"}}), 201)["network"]["id"]
    assert cabler.delete(f"{networks}/{id}").status_code == 403
    ok(tree.top.demo.delete(f"{networks}/{id}"), 204)
