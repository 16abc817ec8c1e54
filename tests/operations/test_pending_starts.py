"""A start that fails after a host's reboot stays pending, and the server and a health issue give the reason."""

import pytest

from nova0.cli.cloud import clouds
from nova0.cli.cloud.cloud import Cloud
from nova0.cli.servers import acting
from nova0.host.operations import adopt
from nova0.objects.states import START_PENDING, PowerState
from tests.operations.test_server_volumes import attach
from tests.operations.test_shared_storage import troubles
from tests.operations.world import PASSWORD
from tests.waiting import wait_until


@pytest.fixture
def server(world, monkeypatch):
    """Provide a server whose volume is on another host."""
    monkeypatch.setattr(adopt, "START_RETRY_S", (0.05, 0.05))
    volume = world.new_volume()
    [(host,)] = world.sql("SELECT host FROM volume WHERE id = ?", volume)
    world.storage, world.compute = host, next(one for one in ("lab1", "lab2") if one != host)
    made = world.boot(host=world.compute)
    attach(world, made, volume)
    return made


def boot_without_the_volumes_host(world, server):
    machine = world.machines[world.compute]
    for name in (world.compute, world.storage):
        world.kill(name)
    machine.driver.cut_power(server)
    (machine.records.directory / "boot-id").write_text("another boot")
    world.start(world.compute)
    assert world.machines[world.compute].adoption.adopted.wait(90)


def is_pending(world):
    world.machines[world.compute].resources.report()
    return any(START_PENDING in one for one in troubles(world))


def state(world, server):
    shown = world.show(server)
    return shown["status"], shown["OS-EXT-STS:power_state"]


def test_a_server_starts_when_the_host_of_its_volume_boots_later(world, server):
    boot_without_the_volumes_host(world, server)
    assert is_pending(world) and state(world, server) == ("ACTIVE", PowerState.SHUTDOWN)
    [last, *_] = world.request("GET", f"/v2.1/servers/{server}/os-instance-actions").json()["instanceActions"]
    assert last["message"].startswith(START_PENDING) and "volume" in last["message"]
    world.crash(world.compute, returns=True)
    assert world.machines[world.compute].adoption.adopted.wait(90) and is_pending(world)
    world.start(world.storage)
    wait_until(lambda: state(world, server) == ("ACTIVE", PowerState.RUNNING))
    assert not is_pending(world)


def test_the_start_command_gives_the_reason_and_does_not_claim_that_the_server_runs(world, server):
    boot_without_the_volumes_host(world, server)
    cloud = Cloud(clouds.entry(world.url, "admin", PASSWORD))
    cloud.sign_in()
    cloud.token = world.session.headers["X-Auth-Token"]
    [outcome] = acting.start(cloud, [server])
    assert START_PENDING in outcome.error


def test_a_stop_ends_a_pending_start(world, server):
    boot_without_the_volumes_host(world, server)
    assert world.do(server, "os-stop")["status"] == "SHUTOFF" and not is_pending(world)
    world.heal()
    adopt.adopt(world.machines[world.compute].guests)
    assert state(world, server) == ("SHUTOFF", PowerState.SHUTDOWN)


def test_a_guest_that_had_powered_itself_off_has_no_pending_start(world, server):
    world.machines[world.compute].driver.cut_power(server)
    world.compare()
    boot_without_the_volumes_host(world, server)
    assert not is_pending(world) and state(world, server) == ("SHUTOFF", PowerState.SHUTDOWN)
