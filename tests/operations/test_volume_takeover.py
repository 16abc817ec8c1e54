"""All hosts name one pool of a real Ceph: no volume waits for a host that is down."""

from __future__ import annotations

import shutil
from functools import partial

import pytest

from nova0.controller.compute.hosts import departure
from nova0.controller.hosts import retry
from nova0.host.volumes import records
from nova0.host.volumes.rbd import driver
from tests import ceph
from tests.operations import world as worlds
from tests.operations.client import HOST
from tests.operations.test_server_volumes import attach, cinder, detach
from tests.operations.world import CONTROLLER, HOSTS

pytestmark = [pytest.mark.long, pytest.mark.once, pytest.mark.root]


@pytest.fixture
def cluster(world, monkeypatch):
    made = ceph.Cluster(cephx=True)
    entries = (f"ceph:rbd:{made.pool('volumes')}",)
    monkeypatch.setattr(driver, "FIRST_LOOK_S", 60)
    monkeypatch.setattr(retry.DELETION, "pause_s", 0.02)
    monkeypatch.setattr(world, "timeout_s", 120)
    with monkeypatch.context() as patch:
        patch.setattr(worlds, "start_host", partial(worlds.start_host, volume_backends=entries))
        exported = "SELECT attachment_id FROM volume_export WHERE host = ?"  # in Ceph that is all that a guest needs
        patch.setattr(world, "connectors", lambda host: {id for (id,) in world.sql(exported, host)})
        start_afresh(world)
        yield made
    start_afresh(world)
    made.remove()


def start_afresh(world):
    for name in set(HOSTS) & set(world.machines):
        world.kill(name)
    for name in HOSTS:
        shutil.rmtree(world.host_dirs[name] / records.FOLDER, ignore_errors=True)
    world.heal()
    for name in HOSTS:
        world.machines[name].resources.report()


def keeper(world, volume):
    return world.volume(volume)["os-vol-host-attr:host"].partition("@")[0]


def test_work_goes_on_without_the_volumes_host_and_the_pool_is_counted_once(world, cluster):
    volume = world.new_volume()
    first = keeper(world, volume)
    doomed = world.new_volume(source_volid=volume, size=2)
    pools = cinder(world, "GET", "/scheduler-stats/get_pools?detail=true").json()["pools"]
    assert [one["capabilities"]["allocated_capacity_gb"] for one in pools] == [3] * len(HOSTS)
    server = world.boot(host=first)
    attach(world, server, volume)
    world.conductor.close_volume_exports()
    assert keeper(world, volume) == first

    world.crash(first, returns=False)
    assert cinder(world, "DELETE", f"/volumes/{doomed}").status_code == 202
    world.wait_idle()
    world.fence(first)
    world.conductor.close_volume_exports()
    second = keeper(world, volume)
    assert second != first and doomed not in cluster.run("rbd", "ls", "volumes")
    asked = world.ask(server, "evacuate", "POST", "/action", {"evacuate": {}}, version="2.94")
    world.wait_idle()
    assert world.outcome(asked) == ("done", None) and world.show(server)[HOST] != first
    assert cluster.run("ceph", "auth", "ls").count(f"client.nova0_{volume}") == 1
    assert detach(world, server, volume) == ("done", None)
    world.ask(server, "delete", "POST", "/action", {"forceDelete": None})
    world.new_volume(source_volid=volume)

    world.heal()
    world.conductor.close_volume_exports()
    assert keeper(world, volume) == second and "client.nova0_" not in cluster.run("ceph", "auth", "ls")
    departure.leave(world.machines[CONTROLLER].context, second)
    assert world.volume(volume)["status"] == "available" and keeper(world, volume) != second
    for (id,) in world.sql("SELECT id FROM volume"):
        cinder(world, "DELETE", f"/volumes/{id}")
    world.wait_idle()
    assert not cluster.run("rbd", "ls", "volumes")
