"""The rules of replicated servers and their conversion. A simulated pool on each host stands in for Ceph."""

from functools import partial

import gevent
import pytest
from msgspec.structs import replace

from nova0.controller.ceph import status
from nova0.controller.compute.operations.snapshot import Snapshot
from nova0.controller.volume import types
from nova0.controller.volume.operations.migrate import Migrate
from nova0.host.compute import self_fence
from nova0.host.volumes.fake import FakeVolumeDriver
from nova0.objects.ceph import ClusterStatus
from nova0.objects.errors import DriverError, VolumeError
from tests.operations import world as worlds
from tests.operations.client import HOST
from tests.operations.test_backup_copies import backups, console, outcome_of, watched_copy  # noqa: F401
from tests.operations.test_disk_restore import back_up, repository  # noqa: F401
from tests.operations.test_firmware import flavor_with
from tests.operations.test_workflows import OPERATIONS, commits, crash_at_commit, ended, start
from tests.operations.world import HOSTS
from tests.waiting import wait_until

REPLICATED = {"nova0:replicated": "true"}


@pytest.fixture(scope="module", autouse=True)
def _pools(_world):
    pool = FakeVolumeDriver.pool
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(
            FakeVolumeDriver, "pool", lambda one: replace(pool(one), is_replicated=one.backend == "replicated")
        )
        entries = ("fake:fake", "replicated:fake:100")
        patch.setattr(worlds, "start_host", partial(worlds.start_host, volume_backends=entries))
        patch.setattr(self_fence, "RENEWALS", 300)
        for host in HOSTS:
            _world.kill(host)
        _world.heal()
        for host in HOSTS:
            _world.machines[host].resources.report()
        assert "addon enable ceph" in str(_world.create(metadata=REPLICATED).body)
        _world.store.write(types.ensure_replicated)
        yield


@pytest.fixture
def local(world):
    """Return a server with a local root disk and an ordinary volume."""
    world.attach_volume(server := world.boot(), world.new_volume())
    world.wait_idle()
    return server


def pools_of(world, server):
    volumes = world.show(server)["os-extended-volumes:volumes_attached"]
    return [world.volume(one["id"])["os-vol-host-attr:host"].partition("#")[2] for one in volumes]


def summary(world, server):
    shown = world.show(server)
    return shown["status"], shown["metadata"], pools_of(world, server)


def convert(world, server, **options):
    return ended(world, start(world, "replicate-server", {"server_id": server, "restart": True} | options))


def leftovers(world):
    images = world.sql("SELECT name FROM image WHERE name LIKE '%-shelved' AND deleted_at IS NULL")
    return images + world.sql("SELECT id FROM volume WHERE id NOT IN (SELECT volume_id FROM volume_attachment)")


def test_only_a_replicated_server_is_fenced_without_an_option(world):
    other = world.boot(host="lab1", metadata={"HA_Enabled": "True"})
    host = world.machines["lab1"]
    assert not host.guests.lease.promises
    server = world.boot(host="lab1", metadata=REPLICATED)
    assert pools_of(world, server) == ["replicated"] and pools_of(world, other) == []
    wait_until(lambda: server in str(world.sql("SELECT self_fence FROM host")))
    assert host.guests.lease.servers == {server}
    host.self_fence.suspend()
    assert not host.guests.lease.path.exists() and server not in str(world.sql("SELECT self_fence FROM host"))
    world.crash("lab1", returns=True)
    world.heal()
    wait_until(lambda: server in str(world.sql("SELECT self_fence FROM host")))


@pytest.mark.parametrize(("quorum", "data"), [("abc", "safe"), ("ab", "degraded")])
def test_clean_data_is_not_safe_while_a_monitor_is_missing(quorum, data):
    cluster = ClusterStatus(osds={}, quorum=tuple(quorum), release=18, is_active=True, is_clean=True, is_down=False)
    assert status._data(cluster) == data


def test_nothing_may_tie_a_replicated_server_to_its_host(world):
    server, plain = world.boot(metadata=REPLICATED), world.new_volume(name="plain")
    mapping = {"source_type": "volume", "destination_type": "volume", "boot_index": -1, "uuid": plain}
    large = {"source_type": "image", "uuid": world.image, "boot_index": 0, "volume_size": 900}
    [root] = world.show(server)["os-extended-volumes:volumes_attached"]
    retype = {"os-retype": {"new_type": "__DEFAULT__", "migration_policy": "on-demand"}}
    with_tpm = flavor_with(world, "with-tpm", **{"hw:tpm_version": "2.0"})
    refusals = {
        "the unreplicated volume plain": world.attach_volume(server, plain).body,
        "launch it without replication": world.create(metadata=REPLICATED, block_device_mapping_v2=[mapping]).body,
        "cannot have the share": world.attach_share(server, world.new_share(server)).body,
        "need 900 GiB": world.create(metadata=REPLICATED, block_device_mapping_v2=[mapping | large]).body,
        "need 180 GiB": world.create(
            metadata=REPLICATED, block_device_mapping_v2=[mapping | large | {"volume_size": 60}], min_count=3
        ).body,
        "a TPM": world.create(metadata=REPLICATED, flavorRef=with_tpm).body,
        "boots from an ISO": world.create(metadata=REPLICATED, imageRef=world.iso).body,
        "--off": world.request("POST", f"/volume/v3/volumes/{root['id']}/action", retype).json(),
        "nova0 replicate": world.request(
            "POST", f"/v2.1/servers/{world.boot()}/metadata", {"metadata": REPLICATED}
        ).json(),
    }
    assert {words: body for words, body in refusals.items() if words not in str(body)} == {}
    assert world.volume(plain)["os-vol-host-attr:host"].endswith("#fake")


@pytest.mark.parametrize("number", commits(48)[2::4])
def test_a_conversion_survives_a_crash(world, local, number):
    crashed = crash_at_commit(world, number)
    operation = convert(world, local)
    assert crashed() and operation["status"] == "done", operation
    assert summary(world, local) == ("ACTIVE", REPLICATED, ["replicated"] * 2) and not leftovers(world)


def test_a_stopped_server_is_converted_in_both_directions_without_a_start(world, local):
    world.do(local, "os-stop")
    assert convert(world, local, restart=False)["status"] == "done"
    assert summary(world, local) == ("SHUTOFF", REPLICATED, ["replicated"] * 2)
    assert convert(world, local, replicated=False)["status"] == "done"
    assert summary(world, local) == ("SHUTOFF", {}, ["fake"] * 2) and not leftovers(world)
    hosts = world.sql("SELECT DISTINCT host FROM volume")
    assert hosts == [(world.show(local)[HOST],)]


def test_the_copy_of_a_boot_test_uses_a_local_pool(world, backups, console):  # noqa: F811
    server = world.boot(metadata=REPLICATED)
    back_up(world, backups)
    test = gevent.spawn(outcome_of, world, backups, server)
    watched_copy(world)
    found = world.sql("SELECT backend FROM volume ORDER BY backend")
    console.text = b"web login: "
    assert test.get().result == "passed" and found == [("fake",), ("replicated",)]


def test_a_conversion_enables_the_evacuation_that_was_disabled(world):
    server = world.boot(metadata=REPLICATED | {"HA_Enabled": "False"})
    assert convert(world, server)["status"] == "done" and world.show(server)["metadata"] == REPLICATED


def test_a_running_server_stops_only_with_permission(world, local):
    answer = world.request("POST", f"{OPERATIONS}/replicate-server", {"server_id": local})
    assert answer.status_code == 409 and "Use --restart" in answer.text


@pytest.mark.parametrize("failing", [(Snapshot, "export"), (FakeVolumeDriver, "create"), (Migrate, "export")])
def test_the_server_runs_again_after_a_failure_and_a_repetition_finishes(world, local, failing, monkeypatch):
    def fail(*_):
        raise (VolumeError if failing[0] is FakeVolumeDriver else DriverError)("the disk is broken")

    with monkeypatch.context() as patch:
        patch.setattr(*failing, fail)
        assert convert(world, local)["status"] == "failed"
    assert summary(world, local)[:2] == ("ACTIVE", {}) and not leftovers(world)
    assert convert(world, local)["status"] == "done"
    assert summary(world, local) == ("ACTIVE", REPLICATED, ["replicated"] * 2)
