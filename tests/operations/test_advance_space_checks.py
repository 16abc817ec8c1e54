"""A restore or a move of several steps is refused before the first one if a host lacks the space for any of them."""

import shutil
from types import SimpleNamespace

import pytest

from agents.compute import ComputeAgent
from nova0.host.volumes.fake import FakeVolumeDriver
from nova0.mesh.errors import UnknownMethod
from nova0.system import free_space
from tests.operations.test_relocation import TASKS, actions, app, errors, places, pools
from tests.operations.test_server_snapshots import disk, done
from tests.operations.test_workflows import ended, start

__all__ = ["app"]
MIB = 1 << 20


@pytest.fixture
def spare(world, monkeypatch):
    """Return the MiB that each host has beside its reserve. A volume has 100 MiB, and its revert needs 20 MiB."""
    spare = {}

    def usage(place):
        host = next((name for name in spare if place.is_relative_to(world.host_dirs[name])), None)
        free = free_space.RESERVE_BYTES + spare.get(host, 10_000) * MIB
        return SimpleNamespace(total=1 << 40, free=free) if spare else shutil.disk_usage(place)

    def revert_needs(self, volume_id, snapshot_id):
        return [(self._folder, 20 * MIB)]

    for state in world.host_dirs.values():  # A host would report a pool without its directory as broken.
        (state / "volumes/fake").mkdir(parents=True, exist_ok=True)
    monkeypatch.setattr(free_space, "shutil", SimpleNamespace(disk_usage=usage))
    monkeypatch.setattr(FakeVolumeDriver, "directory", lambda self: self._folder, raising=False)
    monkeypatch.setattr(FakeVolumeDriver, "copy_bytes", lambda self, id, snapshot: 100 * MIB, raising=False)
    monkeypatch.setattr(FakeVolumeDriver, "revert_needs", revert_needs, raising=False)
    return spare


def grow(file):
    file.write_bytes(file.read_bytes().ljust(2 * MIB))


def test_a_restore_needs_the_sum_of_the_disk_and_the_volumes(world, app, spare):
    grow(disk(world, app[0]))
    done(world, world.take_snapshot(app[0], volumes=True))
    spare["lab1"] = 41
    asked = world.restore_snapshot(app[0])
    world.wait_idle()
    assert "needs 42 MiB and a reserve" in str(world.outcome(asked)) and "unchanged" in world.outcome(asked)[1]
    assert world.show(app[0])["status"] == "ACTIVE" and world.guests("lab1")[app[0]]["power"] == 1
    assert [world.volume(id)["status"] for id in app[1:]] == ["in-use"] * 2
    spare["lab1"] = 43
    done(world, world.restore_snapshot(app[0]))
    world.clear()


@pytest.mark.parametrize("task", TASKS)
def test_a_move_needs_space_on_both_hosts(world, app, spare, task):
    grow(disk(world, app[0]))
    for free, figure in (({"lab2": 301, "lab3": 301}, 302), ({"lab1": 99, "lab2": 303}, 100)):
        spare.update(free)
        assert f"needs {figure} MiB and a reserve" in errors(ended(world, start(world, *TASKS[task](app[0]))))
        assert places(world, app) == ("ACTIVE", "lab1", "lab1", "lab1") and actions(world, app[0]) == []
    spare["lab1"] = 101
    assert ended(world, start(world, *TASKS[task](app[0])))["status"] == "done"
    assert places(world, app) == ("ACTIVE", "lab2", "lab2", "lab2")
    world.clear()


def test_a_drain_checks_the_host_that_takes_only_the_volumes(world, app, spare):
    pools(world, "lab3")
    world.only("lab2")
    spare["lab3"] = 299
    assert "lab3: there is not enough space" in errors(ended(world, start(world, *TASKS["drain"](app[0]))))
    assert places(world, app) == ("ACTIVE", "lab1", "lab1", "lab1") and actions(world, app[0]) == []


def test_hosts_of_earlier_releases_are_not_checked(world, app, monkeypatch):
    def unknown(self, *args, **named):
        raise UnknownMethod("compute has no such call")

    for name in ("check_restore_space", "measure_disks", "measure_volume", "check_move_space"):
        monkeypatch.setattr(ComputeAgent, name, unknown, raising=False)
    done(world, world.take_snapshot(app[0], volumes=True))
    done(world, world.restore_snapshot(app[0]))
    assert ended(world, start(world, *TASKS["migrate"](app[0])))["status"] == "done"
