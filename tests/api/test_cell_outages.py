"""A parent and its cells stay consistent during and after a link outage."""

import msgspec
import pytest
from cell_tree import VERSION, ok, tree_of

from nova0.controller.cells.child import servers as child_servers
from nova0.controller.cells.parent import client
from nova0.controller.db.operation_tables import OperationRow
from tests.waiting import wait_until

NOWHERE = "11111111-2222-4333-8444-555555555555"


@pytest.fixture(scope="module")
def tree(tmp_path_factory):
    with tree_of(tmp_path_factory.mktemp("cells"), east="top", west="top", shop="east") as made:
        yield made


def step_of(tree, id):
    return tree.top.store.read(lambda: OperationRow.where("subject = ? ORDER BY id DESC", id))[0].step


def listed(tree, query=""):
    servers = ok(tree.top.demo.get(f"/v2.1/servers/detail?{query}", version="2.69"))["servers"]
    return {one["id"]: one["status"] for one in servers}


@pytest.mark.covers("S330", "S334")
@pytest.mark.postgresql
@pytest.mark.parametrize("cut", ["east", "shop"])
def test_a_cut_link_affects_only_its_own_servers_and_both_sides_agree_afterwards(tree, cut, monkeypatch):
    kept, deleted, deleted_there = (tree.boot("east/shop") for _ in range(3))
    elsewhere, local = tree.boot("west"), tree.local_user("shop", tree.top.demo.project_id)
    with tree.cut(cut):
        assert tree.wait(kept, "UNKNOWN")["OS-EXT-STS:power_state"] == 0
        assert kept in listed(tree, "status=UNKNOWN") and kept not in listed(tree, "status=ACTIVE")
        with monkeypatch.context() as patch:  # None of these requests may wait for the link.
            requests, original = [], client.Link.request
            patch.setattr(client.Link, "request", lambda *a, **k: (requests.append(a[2]), original(*a, **k))[1])
            assert (listed(tree)[kept], listed(tree)[elsewhere]) == ("UNKNOWN", "ACTIVE")
            assert (
                f"Cell {tree.path(cut)} is unreachable"
                in ok(tree.act(kept, "os-stop"), 503)["serviceUnavailable"]["message"]
            )
            ok(tree.request("east/shop"), 503)
            ok(tree.top.demo.get("/cells/east/cells/shop/network/v2.0/networks"), 503)
            assert all(path.endswith(("/state", "/comparison", "/project")) for path in requests)
        ok(tree.top.demo.get(f"/v2.1/servers/{NOWHERE}"), 503)
        ok(tree.top.demo.delete(f"/v2.1/servers/{deleted}"), 204)
        assert tree.show(deleted)["OS-EXT-STS:task_state"] == "deleting"
        assert tree.sites_of(tree.boot(hints={"different_cell": "local"}))[0] != "shop"
        created_there = tree.boot(http=local, networks="none")
        ok(tree.act(kept, "os-stop", http=local), 202)
        ok(local.delete(f"/v2.1/servers/{deleted_there}"), 204)
        ok(tree.top.demo.get(f"/v2.1/servers/{created_there}"), 503)
        assert ("the cell is unreachable" in tree.top.admin.get("/nova0/v1/health-issues").text) == (cut == "east")
    expected = {kept: "SHUTOFF", created_there: "ACTIVE", deleted: None, deleted_there: None}
    wait_until(lambda: {id: listed(tree).get(id) for id in expected} == expected)
    assert tree.sites_of(deleted) == []
    ok(tree.top.demo.get(f"/v2.1/servers/{NOWHERE}"), 404)


@pytest.fixture
def lost_answer(tree, monkeypatch):
    """Cut the link to west once, after it has recorded a server and before it answers. Yield the requests."""
    requests, submit = [], child_servers.submit

    def submit_and_cut(caller, id, request):
        report = submit(caller, id, request)
        if not requests:
            tree.links["west"].cut()
        requests.append((caller, id, request))
        return report

    monkeypatch.setattr(child_servers, "submit", submit_and_cut)
    yield requests
    tree.links["west"].heal()


def test_a_create_whose_answer_is_lost_makes_one_server(tree, lost_answer):
    id = tree.boot(status=None, hints={"different_cell": "east"})
    tree.wait(id, "UNKNOWN")
    wait_until(lambda: tree.sites_of(id) == ["west"])
    tree.links["west"].heal()
    tree.wait(id, "ACTIVE")
    assert tree.sites_of(id) == ["west"] and len(lost_answer) >= 2
    assert tree.row("west", id).generation == tree.hosts["west"].records.get(id).instance.generation


def test_a_request_that_arrives_after_the_delete_creates_nothing(tree, lost_answer):
    id = tree.boot("west", status="UNKNOWN")
    ok(tree.top.demo.delete(f"/v2.1/servers/{id}"), 204)
    tree.links["west"].heal()
    tree.wait(id, "gone")
    caller, _, request = lost_answer[0]
    with pytest.raises(child_servers.Gone):
        child_servers.submit(caller, id, request)
    child_servers.withdraw(caller, NOWHERE, child_servers.Withdrawal(generation=3), lambda _: None)
    with pytest.raises(child_servers.Gone):
        child_servers.submit(caller, NOWHERE, msgspec.structs.replace(request, generation=3))
    assert tree.sites_of(id) == []
    tree.wait_for_link("west", "up")


def test_a_server_that_its_site_deleted_before_the_parent_heard_of_it_disappears(tree, lost_answer):
    id = tree.boot("west", status="UNKNOWN")
    ok(tree.clouds["west"].admin.delete(f"/v2.1/servers/{id}"), 204)
    tree.wait(id, "gone", tree.clouds["west"].admin)
    tree.links["west"].heal()
    tree.wait(id, "gone")
    tree.wait_for_link("west", "up")


def test_an_image_transfer_resumes_after_a_cut(tree):
    size, link = 12 << 20, tree.links["west"]
    image_id, before = tree.add_image(size), link.bytes_sent
    link.cut_after_bytes = before + size * 3 // 4
    id = tree.boot("west", status="UNKNOWN", imageRef=image_id)
    assert step_of(tree, id) == "copy_to_cell"
    link.heal()
    tree.wait(id, "ACTIVE")
    assert size <= link.bytes_sent - before < size * 1.2


def test_a_server_without_a_zone_goes_elsewhere_if_its_cell_is_cut_during_the_copy(tree):
    link, cells = tree.links["west"], "/nova0/v1/cells/west"
    ok(tree.top.admin.patch(cells, {"cell": {"weight_offset": 100}}))
    link.cut_after_bytes = link.bytes_sent + (1 << 20)
    try:
        id = tree.boot(imageRef=tree.add_image(2 << 20))
        assert link.is_cut and tree.sites_of(id) in (["east"], ["shop"])
    finally:
        link.heal()
        ok(tree.top.admin.patch(cells, {"cell": {"weight_offset": 0}}))
    tree.wait_for_link("west", "up")


def test_idle_clouds_write_nothing(tree, monkeypatch):
    rounds, original = [], client.Link.request

    def marks():
        return [cloud.store.commit_mark() for cloud in tree.clouds.values()]

    def request(link, method, path, *more, **options):
        if path.endswith("/state") and link.name == "east":
            rounds.append(marks())
        return original(link, method, path, *more, **options)

    monkeypatch.setattr(client.Link, "request", request)
    wait_until(lambda: len(rounds) >= 3 and rounds[-3] == rounds[-1], "two rounds pass without a commit")
    assert tree.top.demo.get("/v2.1/servers", version=VERSION).ok
