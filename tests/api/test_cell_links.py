"""Linking and unlinking cells, and what the parent's credential can do in a cell."""

import pytest
from cell_tree import ok, tree_of
from served import Http

from nova0.controller.cells.child import access
from nova0.controller.cells.tables import CellRow
from nova0.controller.identity.credentials import Vault
from tests.waiting import wait_until

CELLS = "/nova0/v1/cells"


@pytest.fixture(scope="module")
def tree(tmp_path_factory):
    with tree_of(tmp_path_factory.mktemp("cells"), east="top", shop="east") as made:
        made.add_cloud("spare")
        yield made


def add(tree, parent, name, token, **more):
    return tree.clouds[parent].admin.post(CELLS, {"cell": {"name": name, "token": token} | more})


def names(tree):
    return [one["name"] for one in ok(tree.top.admin.get(CELLS))["cells"]]


def as_parent(tree, *actor):
    """Return a client that has the parent's credential for the cell east."""
    cell, east = tree.top.store.read(lambda: CellRow.known("name", "east")), tree.clouds["east"]
    secret = Vault(tree.top.services.state_dir).opened(cell.sealed_secret)
    return Http(east.url, ":".join(["cell-link", secret, *actor]), ca=east.nobody.ca)


@pytest.mark.parametrize(
    ("parent", "child", "reason"),
    [
        ("top", "top", "cycle"),
        ("east", "top", "cycle"),
        ("shop", "top", "cycle"),
        ("top", "shop", "already below"),
        ("spare", "east", "already has a parent"),
    ],
)
def test_a_cycle_or_a_second_parent_is_refused(tree, parent, child, reason):
    assert reason in ok(add(tree, parent, "loop", tree.token(child)), 409)["conflictingRequest"]["message"]
    assert "loop" not in tree.clouds[parent].admin.get(CELLS).text


def test_bad_input_is_refused_by_name_and_links_nothing(tree, monkeypatch):
    token = tree.token("spare")
    other = f"https://127.0.0.1:{tree.links['east'].port}"
    for answer, status, words in (
        (add(tree, "top", "x", token[:-40]), 400, "not a complete token"),
        (add(tree, "top", "x", "é"), 400, "not a complete token"),
        (add(tree, "top", "X Y", token), 400, "name"),
        (add(tree, "top", "nova", token), 409, "availability zone"),
        (add(tree, "top", "local", token), 409, "reserved"),
        (add(tree, "top", "east", token), 409, "belongs to another cloud"),
        (add(tree, "top", "x", token, url="http://127.0.0.1:1"), 400, "https://HOST:PORT"),
        (add(tree, "top", "x", token, url=other), 502, "certificate is not trusted"),
        (tree.top.demo.post(CELLS, {"cell": {"name": "x", "token": token}}), 403, "admin"),
        (tree.top.demo.post("/nova0/v1/cell-tokens"), 403, "admin"),
    ):
        assert (answer.status_code, words in answer.text) == (status, True), answer.text
    monkeypatch.setattr(access, "INVITATION_LIFETIME_S", 0)
    assert "expired" in add(tree, "top", "x", tree.token("spare")).text
    assert names(tree) == ["east"]


def test_a_wrapped_token_works_once(tree):
    token = tree.token("spare")
    ok(add(tree, "top", "spare", f" {token[:70]}\r\n{token[70:]}\n"), 201)
    assert "already used" in add(tree, "top", "spare", token).text
    ok(tree.top.admin.delete(f"{CELLS}/spare"), 204)
    assert names(tree) == ["east"] and ok(tree.clouds["spare"].admin.get(CELLS))["parent"] is None


def test_only_an_administrator_sees_the_details(tree):
    assert set(ok(tree.top.demo.get(CELLS))["cells"][0]) == {"name", "state", "status", "since", "sites"}
    assert ok(tree.top.admin.get(CELLS))["cells"][0]["hosts"] == 1
    assert ok(tree.clouds["east"].admin.get(CELLS))["parent"]["cell_name"] == "east"


def test_the_parent_is_only_a_member_of_its_own_projects(tree):
    east, demo, id = tree.clouds["east"], tree.top.demo, tree.boot("east", hints={"target_cell": "east"})
    private = tree.boot(http=east.demo, imageRef=tree.add_image(cloud="east"), hints={"target_cell": "local"})
    member = as_parent(tree, demo.project_id, demo.user_id)
    assert member.get(f"/v2.1/servers/{id}").status_code == 200
    assert member.get(f"/v2.1/servers/{private}").status_code == 404
    assert member.get(f"/nova0/v1/uplink/servers/{private}").status_code == 404
    ok(member.post(f"/nova0/v1/uplink/servers/{private}/withdrawal", {"generation": 9}))
    assert tree.show(private, east.demo)["OS-EXT-STS:task_state"] is None
    for path in ("/identity/v3/users", "/v2.1/os-hypervisors", "/nova0/v1/cells", "/mesh/v1/agents"):
        assert member.get(path).status_code in (401, 404), path
    assert member.post(f"/v2.1/servers/{id}/action", {"migrate": None}).status_code == 403
    for actor in ((east.demo.project_id, demo.user_id), (demo.project_id, east.demo.user_id)):
        assert as_parent(tree, *actor).get("/network/v2.0/networks").status_code == 403
    taken = {"id": east.demo.project_id, "name": "mine"}
    assert as_parent(tree).put("/nova0/v1/uplink/project", taken).status_code == 409
    assert east.admin.get(f"/nova0/v1/uplink/servers/{id}").status_code == 403


def test_a_disabled_cell_gets_no_new_servers_but_keeps_its_own(tree):
    id = tree.boot("east")
    ok(tree.top.admin.patch(f"{CELLS}/east", {"cell": {"enabled": False}}))
    try:
        assert "cell east/shop is disabled" in tree.request("east/shop").text
        assert "enabled excluded east" in tree.show(tree.boot(status="ERROR"))["fault"]["message"]
        ok(tree.act(id, "os-stop"), 202)
    finally:
        ok(tree.top.admin.patch(f"{CELLS}/east", {"cell": {"enabled": True}}))


def test_a_revoked_parent_loses_access_until_it_gets_a_new_token(tree):
    id, old = tree.boot("east"), as_parent(tree)
    ok(tree.clouds["east"].admin.delete("/nova0/v1/cell-parent"), 204)
    assert old.get(f"/nova0/v1/uplink/servers/{id}").status_code == 401
    tree.wait(id, "UNKNOWN")
    assert "revoked" in ok(tree.top.admin.get(CELLS))["cells"][0]["error"]
    tree.link("east")
    tree.wait(id, "ACTIVE")
    assert old.get(f"/nova0/v1/uplink/servers/{id}").status_code == 401


@pytest.mark.postgresql
def test_a_forced_removal_leaves_the_servers_running_and_a_new_link_finds_them(tree):
    id = tree.boot("east/shop")
    assert "Delete or move them" in ok(tree.top.admin.delete(f"{CELLS}/east"), 409)["conflictingRequest"]["message"]
    ok(tree.top.admin.delete(f"{CELLS}/east?force=true"), 204)
    tree.wait(id, "gone")
    assert tree.sites_of(id) == ["shop"] and "east" not in tree.top.demo.get("/identity/v3/regions").text
    tree.link("east")
    tree.boot("east")
    wait_until(lambda: id in tree.top.demo.get("/v2.1/servers?status=ACTIVE").text)
