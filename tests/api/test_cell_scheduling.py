"""Choosing a cell, and moving a shelved server between sites."""

import uuid

import gevent
import pytest
from cell_tree import ok, tree_of
from gevent.event import Event

from nova0.controller.compute.operations.delete import Delete
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.db.network_tables import PortRow
from nova0.host.virt.fake import FAIL_KEY
from nova0.objects.errors import DriverError
from nova0.objects.instant import SERVER_PROPERTY, SPARE
from tests.waiting import wait_until


@pytest.fixture(scope="module")
def tree(tmp_path_factory):
    with tree_of(tmp_path_factory.mktemp("cells"), east="top", west="top", shop="east") as made:
        made.add_host("top")
        yield made


@pytest.fixture
def prefer(tree):
    """Return a function that sets the weight offset of cells until the test ends."""

    def set_offsets(**offsets):
        for name, offset in offsets.items():
            ok(tree.top.admin.patch(f"/nova0/v1/cells/{name}", {"cell": {"weight_offset": offset}}))

    yield set_offsets
    set_offsets(east=0, west=0)


def explain(tree, **request):
    return ok(tree.top.admin.post("/nova0/v1/schedule/explain", {"flavor": "1"} | request))["cells"]


def fill(tree, name):
    """Leave a site with less than 512 MiB, and return the ID of the server that takes the rest."""
    admin, host = tree.clouds[name].admin, tree.clouds[name].controller.scheduler.views()[0]
    flavor = {"name": uuid.uuid4().hex, "vcpus": 1, "ram": int(host.free_memory_mb) - 200, "disk": 1}
    flavor_id = ok(admin.post("/v2.1/flavors", {"flavor": flavor}))["flavor"]["id"]
    ok(admin.put(f"/v2.1/os-quota-sets/{admin.project_id}", {"quota_set": {"ram": -1}}))
    more = {"imageRef": tree.add_image(cloud=name), "flavorRef": flavor_id, "networks": "none"}
    return tree.boot("nova", admin, **more)


def delete(tree, id, http):
    ok(http.delete(f"/v2.1/servers/{id}"), 204)
    tree.wait(id, "gone", http)


@pytest.mark.covers("S335")
@pytest.mark.parametrize(
    ("hints", "site"),
    [
        ({"target_cell": "east"}, "east"),
        ({"target_cell": "east!shop"}, "shop"),
        ({"target_cell": "local"}, "top"),
        ({"different_cell": ["east", "local"]}, "west"),
        ({"different_cell": ["east/shop", "west", "local"]}, "east"),
    ],
)
def test_hints_select_and_exclude_cells(tree, hints, site):
    assert tree.sites_of(tree.boot(hints=hints)) == [site]


def test_contradictory_hints_are_refused(tree):
    assert "there is no cell north" in tree.request(hints={"target_cell": "north"}).text
    assert "mixes sites" in tree.request("west", hints={"target_cell": "east"}).text
    assert "different_cell excludes" in tree.request(hints={"target_cell": "west", "different_cell": "west"}).text
    group = ok(tree.top.demo.post("/v2.1/os-server-groups", {"server_group": {"name": "g", "policies": ["affinity"]}}))
    assert (
        "the hint group belongs to this cloud"
        in tree.request("west", hints={"group": group["server_group"]["id"]}).text
    )


@pytest.mark.covers("S335")
def test_an_image_can_require_a_hypervisor_version(tree):
    image_id = tree.add_image(properties={"hypervisor_version_requires": ">=99"})
    removed = {one["name"]: one["removed"] for one in explain(tree, image=image_id)["filters"]}
    assert removed["image_properties"] == ["local", "east", "east/shop", "west"]
    assert "image_properties excluded" in tree.show(tree.boot(status="ERROR", imageRef=image_id))["fault"]["message"]


@pytest.mark.covers("S336")
def test_weighers_prefer_free_memory_an_offset_and_a_working_link(tree, prefer):
    assert explain(tree)["order"][0]["cell"] == "east"  # It has two hosts, counting the cell below it.
    prefer(west=20)
    assert explain(tree)["order"][0]["cell"] == "west" and tree.sites_of(tree.boot()) == ["west"]
    with tree.cut("west"):
        last = explain(tree)["order"][-1]
        assert (last["cell"], last["weights"]["mute_child"]) == ("west", -10_000)


@pytest.mark.postgresql
def test_a_site_without_capacity_passes_the_request_on(tree, prefer):
    fillers = {name: fill(tree, name) for name in ("west", "top")}
    prefer(west=100, east=-100)
    id = tree.boot(flavorRef="1")
    assert tree.sites_of(id) in (["east"], ["shop"]) and tree.row("west", id).deleted_at
    fault = tree.show(pinned := tree.boot("west", status="ERROR", flavorRef="1"))["fault"]["message"]
    assert fault.startswith("No valid host was found. Cell west:") and "west-host" not in fault
    delete(tree, pinned, tree.top.demo)
    delete(tree, fillers["top"], tree.top.admin)
    volume = {"source_type": "blank", "destination_type": "volume", "volume_size": 1}
    id = tree.boot(flavorRef="1", block_device_mapping_v2=[volume])
    server = tree.show(id)
    assert tree.sites_of(id) == ["top"] and server["addresses"] and server["os-extended-volumes:volumes_attached"]
    delete(tree, fillers["west"], tree.clouds["west"].admin)


def shelve(tree, id):
    ok(tree.act(id, "shelve"), 202)
    tree.wait(id, "SHELVED_OFFLOADED")


def shelved_images(tree):
    def read():
        return ImageRow.where("name = 'moving-shelved' AND deleted_at IS NULL")

    return [name for name, cloud in tree.clouds.items() if cloud.store.read(read)]


@pytest.mark.postgresql
def test_a_shelved_server_moves_between_sites_and_back(tree):
    id = tree.boot("east/shop", name="moving", metadata={"a": "b"})
    for zone, site in (("west", "west"), ("nova", "top"), ("east/shop", "shop"), ("east/shop", "shop")):
        shelve(tree, id)
        ok(tree.act(id, "unshelve", {"availability_zone": zone}), 202)
        server = tree.wait(id, "ACTIVE")
        assert tree.sites_of(id) == [site] and server["OS-EXT-AZ:availability_zone"] == zone
        assert (server["image"]["id"], server["metadata"], len(server["addresses"])) == (tree.image_id, {"a": "b"}, 1)
        wait_until(lambda: shelved_images(tree) == [])
    assert tree.top.store.read(lambda: PortRow.where("device_id = ?", id)) == []


def test_a_move_that_fails_keeps_the_disk_and_can_be_repeated(tree):
    id, filler = tree.boot("east/shop", flavorRef="1"), fill(tree, "west")
    shelve(tree, id)
    tree.act(id, "unshelve", {"availability_zone": "west"})
    wait_until(lambda: tree.row("west", id) and tree.row("top", id).task_state is None)
    assert tree.show(id)["status"] == "SHELVED_OFFLOADED" and tree.row("shop", id).deleted_at
    delete(tree, filler, tree.clouds["west"].admin)
    ok(tree.act(id, "unshelve", {"availability_zone": "west"}), 202)
    assert tree.wait(id, "ACTIVE")["addresses"] and tree.sites_of(id) == ["west"]


def test_a_move_keeps_the_disk_if_the_new_site_loses_the_server(tree, monkeypatch):
    id, west, release = tree.boot("east/shop"), tree.clouds["west"].admin, Event()
    shelve(tree, id)
    define = tree.hosts["west"].driver.define
    monkeypatch.setattr(tree.hosts["west"].driver, "define", lambda *words: (release.wait(), define(*words))[1])
    moving = gevent.spawn(tree.act, id, "unshelve", {"availability_zone": "west"})
    wait_until(lambda: (row := tree.row("top", id)).cell == "west" and row.cell_report)
    ok(west.delete(f"/v2.1/servers/{id}"), 204)
    release.set()
    moving.get()
    tree.wait(id, "SHELVED_OFFLOADED")
    ok(tree.act(id, "unshelve", {"availability_zone": "nova"}), 202)
    assert tree.wait(id, "ACTIVE")["addresses"] and tree.sites_of(id) == ["top"]


def test_a_move_keeps_the_disk_if_the_new_site_has_started_the_server_and_is_deleting_it(tree, monkeypatch):
    id, driver = tree.boot("east/shop"), tree.hosts["west"].driver
    shelve(tree, id)
    define, remove, may_define, may_remove = driver.define, driver.remove, Event(), Event()
    monkeypatch.setattr(driver, "define", lambda *words: (may_define.wait(), define(*words))[1])
    moving = gevent.spawn(tree.act, id, "unshelve", {"availability_zone": "west"})
    wait_until(lambda: (row := tree.row("top", id)).cell == "west" and row.cell_report)
    with tree.cut("west"):
        may_define.set()
        tree.wait(id, "ACTIVE", west := tree.clouds["west"].admin)
        monkeypatch.setattr(driver, "remove", lambda uuid: (may_remove.wait(), remove(uuid))[1])
        ok(west.delete(f"/v2.1/servers/{id}"), 204)
    wait_until(lambda: tree.row("top", id).cell_report.task_state == "deleting")
    may_remove.set()
    moving.get()
    tree.wait(id, "SHELVED_OFFLOADED")
    ok(tree.act(id, "unshelve", {"availability_zone": "nova"}), 202)
    assert tree.wait(id, "ACTIVE")["addresses"] and tree.sites_of(id) == ["top"]


@pytest.fixture
def stranded(tree, monkeypatch):
    """Return the ID of a server that has failed to move to west, which could not delete its attempt."""

    def fail(*words):
        raise DriverError("the disk is broken")

    id, west, unhost = tree.boot("east/shop"), tree.clouds["west"], Delete.unhost
    shelve(tree, id)
    with monkeypatch.context() as patch:
        patch.setattr(tree.hosts["west"].driver, "define", fail)
        patch.setattr(Delete, "unhost", lambda self: (fail if self.context.store is west.store else unhost)(self))
        tree.act(id, "unshelve", {"availability_zone": "west"})
        assert "delete failed" in tree.wait(id, "ERROR")["fault"]["message"]
    return id


def test_a_move_keeps_the_disk_if_the_new_site_deletes_a_failed_build_only_later(tree, stranded):
    ok(tree.clouds["west"].admin.delete(f"/v2.1/servers/{stranded}"), 204)
    wait_until(lambda: (row := tree.row("top", stranded)).deleted_at or not row.cell)
    assert tree.show(stranded)["status"] == "SHELVED_OFFLOADED"
    ok(tree.act(stranded, "unshelve", {"availability_zone": "nova"}), 202)
    assert tree.wait(stranded, "ACTIVE")["addresses"] and tree.sites_of(stranded) == ["top"]


def test_a_failed_move_keeps_the_disk_if_the_new_site_is_removed_by_force(tree, stranded):
    ok(tree.top.admin.delete("/nova0/v1/cells/west?force=true"), 204)
    status = tree.show(stranded)["status"]
    tree.link("west")
    assert status == "SHELVED_OFFLOADED"
    ok(tree.act(stranded, "unshelve", {"availability_zone": "nova"}), 202)
    assert tree.wait(stranded, "ACTIVE")["addresses"] and tree.sites_of(stranded) == ["top"]
    assert not tree.row("west", stranded).deleted_at


def test_deleting_a_failed_move_at_the_parent_deletes_the_disk_and_the_sites_attempt(tree, stranded):
    path = f"/image/v2/images/{tree.row('top', stranded).shelved_image_id}"
    ok(tree.top.admin.get(path), 200)
    delete(tree, stranded, tree.top.demo)
    ok(tree.top.admin.get(path), 404)
    assert tree.row("west", stranded).deleted_at


def test_a_server_with_a_volume_or_a_running_one_does_not_move(tree):
    volume = {"source_type": "blank", "destination_type": "volume", "volume_size": 1}
    id = tree.boot("west", block_device_mapping_v2=[volume])
    assert "vm_state active" in tree.act(id, "unshelve", {"availability_zone": "east"}).text
    shelve(tree, id)
    assert "because it has volumes" in tree.act(id, "unshelve", {"availability_zone": "east"}).text


def test_a_build_that_fails_everywhere_ends_in_error_in_one_site(tree):
    id = tree.boot(status="ERROR", metadata={FAIL_KEY: "define"}, hints={"different_cell": "local"})
    holders = [name for name in ("east", "west") if (row := tree.row(name, id)) and row.deleted_at is None]
    assert len(holders) == 1 and "Cell east" in tree.show(id)["fault"]["message"]
    delete(tree, id, tree.top.demo)


def test_a_request_that_may_go_to_a_cell_does_not_take_a_spare(tmp_path):
    spare = {"networks": "none", "metadata": {SERVER_PROPERTY: SPARE}}
    instant = spare | {"metadata": {SERVER_PROPERTY: "true"}}
    with tree_of(tmp_path) as tree:
        tree.add_host("top")
        first, second = (tree.boot(status="SHUTOFF", **spare) for _ in range(2))
        assert tree.boot(**instant) == first
        tree.add_cloud("east")
        tree.link("east")
        assert tree.boot(**instant) != second
        refused = tree.request(**spare)
        assert refused.status_code == 400 and "placement in a cell" in refused.text
