"""The parent's conductor crashes after every step of the operations on cells, and repeats the step."""

from collections import Counter

import gevent
import pytest
from cell_tree import ok, tree_of

from nova0.controller.cells.operations.cell_move import CellMove
from nova0.controller.cells.operations.cell_snapshot import CellSnapshot
from nova0.controller.cells.parent import placement
from nova0.controller.conductor import execution
from nova0.controller.db.image_tables import ImageRow
from nova0.host.virt.fake import FAIL_KEY
from tests.waiting import wait_until


@pytest.fixture(scope="module")
def tree(tmp_path_factory):
    with tree_of(tmp_path_factory.mktemp("cells"), east="top", west="top") as made:
        made.add_host("top")
        yield made


@pytest.fixture
def runs(monkeypatch):
    """Lose the result of every other run of each step. Return how often each step has run."""
    counts = Counter()

    def crash_point(name):
        step, _, moment = name.rpartition(".")
        if moment == "done" and "cell" in step:
            counts[step] += 1
            if counts[step] % 2:
                raise gevent.GreenletExit

    monkeypatch.setattr(execution, "crash_point", crash_point)
    return counts


def images_named(tree, name):
    def read():
        return ImageRow.where("name = ? AND deleted_at IS NULL", name)

    return [site for site, cloud in tree.clouds.items() for _ in cloud.store.read(read)]


def test_a_server_is_created_saved_moved_and_deleted_once(tree, runs):
    id = tree.boot("east")
    assert tree.sites_of(id) == ["east"]
    image_id = ok(tree.act(id, "createImage", {"name": "copy"}), 202)["image_id"]
    wait_until(lambda: images_named(tree, "copy") == ["top"])
    assert ok(tree.top.demo.get(f"/image/v2/images/{image_id}"))["status"] == "active"
    for zone, site in (("west", "west"), ("nova", "top"), ("east", "east")):
        tree.wait(id, "ACTIVE")
        ok(tree.act(id, "shelve"), 202)
        tree.wait(id, "SHELVED_OFFLOADED")
        ok(tree.act(id, "unshelve", {"availability_zone": zone}), 202)
        assert len(tree.wait(id, "ACTIVE")["addresses"]) == 1 and tree.sites_of(id) == [site]
        wait_until(lambda: images_named(tree, "web-shelved") == [])
    ok(tree.top.demo.delete(f"/v2.1/servers/{id}"), 204)
    tree.wait(id, "gone")
    assert tree.sites_of(id) == []
    steps = {f"{kind.kind}.{step}" for kind in (CellMove, CellSnapshot) for step in kind.steps}
    assert set(runs) >= steps - {"cell_move.withdraw_from_cell"} | {"delete.await_cell"}


def test_a_failed_build_is_withdrawn_before_another_site_gets_it(tree, runs):
    id = tree.boot(status="ERROR", metadata={FAIL_KEY: "define"}, hints={"different_cell": "local"})
    rows = [tree.row(name, id) for name in ("east", "west")]
    assert sorted(row.deleted_at is None for row in rows) == [False, True]
    assert set(runs) >= {f"cell_boot.{step}" for step in placement.STEPS}
