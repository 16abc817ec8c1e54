"""lab1 and lab2 have one shared storage, lab3 has none (decision 39)."""

from __future__ import annotations

from contextlib import contextmanager

import pytest
from gevent.event import Event

from nova0.host.compute.removal import Removal
from nova0.host.disk import file_server, shared_storage
from nova0.host.disk.shared_storage import SharedStorage
from nova0.system.threads import offload
from tests.blocking import no_access_from_the_loop
from tests.operations import checker
from tests.operations.cases import LIVE
from tests.operations.client import HOST
from tests.operations.test_crash_matrix import crash_everywhere
from tests.operations.test_dead_hosts import evacuate
from tests.operations.test_live_migration import TO_LAB2, fault, power, when
from tests.operations.test_live_migration import server as server  # a fixture
from tests.operations.world import HOSTS
from tests.waiting import wait_until

SHARING = ("lab1", "lab2")


@contextmanager
def same_file(world, server, same=True):
    """Its root disk, after the block."""
    with world.disk(world.show(server)[HOST], server).open() as before:  # so that its inode is not used again
        yield
        after = world.disk(world.rested(server)[HOST], server)
        assert after.samefile(f"/proc/self/fd/{before.fileno()}") == same


@contextmanager
def unmounted(world):
    away = world.shared.rename(world.shared.with_name("away"))
    world.shared.mkdir()
    try:
        yield
        assert list(world.shared.iterdir()) == [], "nothing is made under the mount point"
    finally:
        world.shared.rmdir()
        away.rename(world.shared)


@pytest.mark.covers("S163")
@pytest.mark.parametrize(
    ("body", "host", "same"),
    [
        (LIVE, "lab2", True),
        (LIVE | {"block_migration": False}, "lab2", True),
        (TO_LAB2 | {"block_migration": True}, "lab2", False),
        (LIVE | {"host": "lab3"}, "lab3", False),
    ],
)
def test_a_live_migration_sends_no_disk_that_the_target_has(world, server, body, host, same):
    world.boot(host="lab2")  # so lab3 is the emptier
    with same_file(world, server, same):
        assert world.do(server, "os-migrateLive", body)[HOST] == host
    assert world.disk(host, server).is_relative_to(world.shared) == (host in SHARING)


def test_one_without_its_disk_is_refused_where_the_target_has_none(world, server):
    asked = world.act(server, "os-migrateLive", {"host": "lab3", "block_migration": False})
    assert world.rested(server)[HOST] == "lab1" and "lab3 does not have the shared storage" in world.outcome(asked)[1]
    world.only("lab1", "lab3")
    assert world.do(server, "os-migrateLive", LIVE)[HOST] == "lab3"


def test_memory_that_may_be_older_than_the_disk_never_runs(world, server):
    when(world, "guest", b"whole", lambda: (world.apart.add("lab1"), world.cut.add("lab1")))
    with same_file(world, server):
        world.act(server, "os-migrateLive", TO_LAB2)
        assert "the guest will reboot" in fault(world, server)
        world.fence("lab1")
        assert (world.rested(server)[HOST], power(world, server)[1]) == ("lab1", None)


def test_an_evacuation_keeps_the_disk_needs_no_image_and_leaves_the_old_host_nothing_to_start(world):
    image = world.new_image()
    server = world.boot(host="lab1", imageRef=image)
    old = world.disk("lab1", server)
    assert world.request("DELETE", f"/image/v2/images/{image}").status_code == 204
    world.kill("lab1")
    world.fence("lab1")
    assert list(world.request("GET", "/nova0/v1/hosts/lab1/shared-disks").json()["shared_disks"]) == [server]
    for body, words in (
        ({"onSharedStorage": False}, "is kept"),
        ({"onSharedStorage": True, "adminPass": "x"}, "keeps"),
    ):
        assert words in evacuate(world, server, body, "2.13").body["badRequest"]["message"]
    with same_file(world, server):
        with world.held("start") as reached:
            assert evacuate(world, server, {"onSharedStorage": True}, "2.13").body is None
            reached()
            assert not old.exists()
        world.heal()
        checker.settle(world)
    assert (world.show(server)["status"], world.show(server)[HOST]) == ("ACTIVE", "lab2")


def test_no_evacuation_gives_up_a_disk_that_has_survived(world, server):
    world.fence("lab1")
    with same_file(world, server):
        asked = evacuate(world, server, {"host": "lab3", "force": True}, "2.29")
        assert world.rested(server)[HOST] == "lab1" and "shared storage of the server's disk" in world.outcome(asked)[1]


def troubles(world):
    return [one["what"] for one in world.request("GET", "/nova0/v1/troubles").json()["troubles"]]


def test_a_file_server_that_hangs_is_named_and_asked_once(world, server, monkeypatch):
    back, asked, measure = Event(), [], SharedStorage._measure
    storage = world.machines["lab1"].guests.shared
    with monkeypatch.context() as patch:
        patch.setattr(shared_storage, "ANSWER_S", 0.02)
        patch.setattr(storage, "_measure", lambda: (asked.append(1), back.wait(), measure(storage))[2])
        try:
            for _ in range(2):
                assert "does not respond" in world.rested(world.create(host="lab1").server)["fault"]["message"]
            assert len(asked) == 1
        finally:
            back.set()
    world.boot(host="lab1")


def test_a_server_that_opts_in_with_a_disk_of_one_host_is_named(world):
    server = world.boot(host="lab3", metadata={"HA_Enabled": "True"})
    world.machines["lab3"].resources.report()
    assert "not evacuated automatically" in str(troubles(world))
    world.do(server, "os-migrateLive", LIVE)
    for host in HOSTS:
        world.machines[host].resources.report()
    wait_until(lambda: not troubles(world), lambda: troubles(world))


def test_a_storage_that_is_not_mounted_is_named_and_nothing_is_taken_for_gone(world, server):
    world.do(server, "os-stop")
    with unmounted(world):
        world.crash("lab1", returns=True)
        assert "shared storage" in wait_until(lambda: troubles(world))[0]
        new = world.create(host="lab1").server
        assert "mount it" in world.rested(new)["fault"]["message"]
        for action in ("os-start", "forceDelete"):
            asked = world.act(server, action)
            world.wait_idle()
            assert "lab1: shared storage" in world.outcome(asked)[1]
    world.history.clear()
    world.clear()
    world.machines["lab1"].resources.report()


@pytest.mark.parametrize("linked", ["the disk", "its folder"])
def test_a_link_that_another_host_has_planted_is_not_followed(world, server, tmp_path, linked):
    disk = world.disk("lab1", server)
    secret = tmp_path / disk.name
    secret.write_text("secret")
    planted = disk if linked == "the disk" else disk.parent
    aside = planted.rename(tmp_path / "aside")
    planted.symlink_to(secret if linked == "the disk" else tmp_path)
    asked = world.act(server, "os-migrateLive", TO_LAB2)
    assert world.rested(server)[HOST] == "lab1" and "lab2: the disk of" in world.outcome(asked)[1]
    assert secret.stat().st_nlink == 1
    planted.unlink()
    aside.rename(planted)


def test_a_host_that_leaves_takes_only_its_own_names_along(world, server, tmp_path):
    disk, foreign = world.disk("lab1", server), world.shared / "lab1" / "of-another-cloud"
    (tmp_path / "taken-over").hardlink_to(disk)
    foreign.mkdir()
    removal = Removal(host="lab1", cluster_id="c1", state_dir=world.host_dirs["lab1"], compute_driver="fake",
                      shared_storage_path=str(world.shared))  # fmt: skip
    assert f"1 servers' disks in {world.shared}" in removal.remove()
    assert not disk.exists() and server in (tmp_path / "taken-over").read_text()
    foreign.rmdir()
    world.clear()


@pytest.mark.once
@pytest.mark.parametrize("way", ["forth", "back"])
@pytest.mark.parametrize("name", ["live", "evacuate", "boot", *(pytest.param(one, marks=pytest.mark.long) for one in (
    "rebuild", "migrate", "revert", "confirm", "rescue", "shelve", "unshelve"))])  # fmt: skip
@pytest.mark.full
def test_no_crash_loses_a_shared_disk_or_leaves_a_name_of_it(world, option, name, way):
    world.only(*(HOSTS if name == "boot" else SHARING))  # a boot may be tried on three
    crash_everywhere(world, option, name, way, fails_at={"evacuate": "redefine"}.get(name))


def test_no_operation_waits_for_the_file_server_on_the_event_loop(world, monkeypatch):
    for module in (shared_storage, file_server):
        monkeypatch.setattr(module, "offload", offload)
    with no_access_from_the_loop(world.shared):
        server = world.boot(host="lab3")
        for action, body in (
            ("os-migrateLive", LIVE | {"host": "lab1"}),
            ("os-migrateLive", TO_LAB2),
            ("createImage", {"name": "copy"}),
            ("migrate", {"host": "lab1"}),
            ("confirmResize", None),
            ("rebuild", {"imageRef": world.image}),
            ("forceDelete", None),
        ):
            world.do(server, action, body)
