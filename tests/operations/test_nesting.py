"""Only an administrator grants nesting or a character device, and nesting keeps no server on its host."""

import shutil

import pytest
from msgspec.structs import replace

from nova0.controller.compute import shares
from nova0.controller.compute.hosts import departure
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.servers import driver_support
from nova0.host.virt.lxc import config
from nova0.objects.capabilities import CONTAINER, VM, Operation
from tests.operations.client import HOST
from tests.operations.test_backup_copies import backups as backups
from tests.operations.test_backup_copies import restored
from tests.operations.test_disk_restore import back_up, restore
from tests.operations.test_disk_restore import repository as repository
from tests.operations.world import HOSTS

SHARES = "/nova0/v1/shares"


@pytest.fixture(autouse=True)
def containers(world, monkeypatch):
    """Treat the simulated servers as containers."""
    monkeypatch.setattr(shares, "CONTAINER", VM)
    yield
    world.clear()
    for share in world.request("GET", SHARES).json()["shares"]:
        world.request("DELETE", f"{SHARES}/{share['id']}")


def create(world, **fields):
    share = {"name": "nesting", "source": "nesting", "project_id": world.project} | fields
    return world.request("POST", SHARES, {"share": share})


def nests(world, server):
    world.wait_idle()
    return config.nests(world.store.read(lambda: InstanceRow.known("uuid", server).spec))


def detach(world, server):
    assert world.ask(server, "changeShares", "DELETE", "/shares/nesting?restart=true", api="/nova0/v1").status == 202
    assert not nests(world, server)


def test_nesting_needs_a_permission_and_follows_its_server_to_other_hosts(world, monkeypatch):
    server = world.boot(metadata={"nesting": "true"})
    assert "nova0 share create nesting" in str(world.attach_share(server, "nesting").body)
    for wrong in ({"host": HOSTS[0]}, {"name": "docker"}, {"read_only": True}):
        assert create(world, **wrong).status_code == 400
    share = create(world).json()["share"]
    assert (share["kind"], share["host"]) == ("nesting", None) and not nests(world, server)
    with monkeypatch.context() as patch:
        patch.setattr(shares, "CONTAINER", CONTAINER)
        assert "only for containers" in str(world.attach_share(server, "nesting").body)
    assert world.attach_share(server, "nesting").status == 202 and nests(world, server)

    departure.withdraw_shares(world.store, ())
    first = world.show(server)[HOST]
    assert world.do(server, "migrate")[HOST] != first
    assert world.do(server, "confirmResize")["status"] == "ACTIVE" and nests(world, server)
    assert world.request("DELETE", f"{SHARES}/{share['id']}").status_code == 409
    world.attach_share(server, world.new_share(server))
    world.wait_idle()
    assert "of its host (of-" in str(world.act(server, "migrate").body)


@pytest.mark.skipif(not shutil.which("qemu-img"), reason="a restore needs qemu-img")
def test_no_snapshot_backup_or_copy_brings_withdrawn_nesting_back(world, backups):
    share, server = create(world).json()["share"], world.boot()
    world.attach_share(server, "nesting")
    assert nests(world, server)
    world.take_snapshot(server)
    world.wait_idle()
    back_up(world, backups)
    copy = restored(world, backups, "copy", server, "twin")
    assert "not copied: share nesting" in copy["notes"] and not nests(world, copy["new_id"])
    detach(world, server)
    assert world.restore_snapshot(server).status == 202 and not nests(world, server)

    world.do(server, "forceDelete")
    assert restore(world, backups, server) == {server: None} and nests(world, server)
    world.do(server, "forceDelete")
    assert world.request("DELETE", f"{SHARES}/{share['id']}").status_code == 204
    assert restore(world, backups, server) == {server: None} and not nests(world, server)


@pytest.mark.parametrize("reports_drivers", [True, False])
def test_a_host_of_an_earlier_release_is_refused(world, monkeypatch, reports_drivers):
    def earlier(host, current=driver_support.drivers_of):
        new = (Operation.HOST_DEVICES, Operation.NESTING)
        drivers = current(host) if reports_drivers else ()
        return tuple(replace(one, operations=tuple(set(one.operations) - set(new))) for one in drivers)

    server = world.boot()
    monkeypatch.setattr(driver_support, "drivers_of", earlier)
    refusal = create(world, name="tun", source="/dev/net/tun", host=HOSTS[0])
    assert f"{HOSTS[0]} does not support host devices" in refusal.text
    assert create(world, name="memory", source="/dev/shm/files", host=HOSTS[0]).json()["share"]["kind"] == "directory"
    create(world)
    refused = world.attach_share(server, "nesting")
    assert refused.status in (409, 501) and "nesting" in str(refused.body) and not nests(world, server)
