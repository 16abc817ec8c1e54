"""Commands give the reason for a pause that a disk has caused, and do not treat it as a user's pause."""

import errno
from types import SimpleNamespace

import gevent
import pytest

from nova0.cli.cloud import clouds
from nova0.cli.cloud.cloud import Cloud
from nova0.cli.failure import Failure
from nova0.cli.servers import acting, secure_shell, servers
from nova0.host.compute import disk_errors
from nova0.host.guests import records
from nova0.host.operations import by_person
from nova0.host.virt import fake
from nova0.objects.errors import DriverError
from nova0.objects.states import PowerState
from tests.operations.world import PASSWORD
from tests.waiting import wait_until


@pytest.fixture
def cloud(world):
    made = Cloud(clouds.entry(world.url, "admin", PASSWORD))
    made.sign_in()
    made.token = world.session.headers["X-Auth-Token"]
    return made


@pytest.fixture
def server(world, monkeypatch):
    monkeypatch.setattr(disk_errors, "TRY_S", 0.05)
    monkeypatch.setattr(disk_errors, "ENOUGH_BYTES", 1 << 60)
    return world.boot(host="lab1")


def break_disk(world, server, patch, why):
    """Pause the guest, and pause it again after each attempt to resume it."""
    driver = world.machines["lab1"].driver
    resume = driver.unpause
    patch.setattr(driver, "unpause", lambda uuid: resume(uuid) or gevent.spawn(driver.starve, uuid, why))
    driver.starve(server, why)
    wait_until(lambda: world.show(server)["status"] == "PAUSED")


@pytest.mark.parametrize("why", [fake.NO_SPACE, fake.DISK_FAILS], ids=["full", "failed"])
def test_commands_give_the_reason_and_the_server_stays_paused(world, cloud, server, monkeypatch, why):
    with monkeypatch.context() as patch:
        break_disk(world, server, patch, why)
        for command in (acting.start, acting.stop, acting.restart):
            [outcome] = command(cloud, [server])
            assert why in outcome.error and "nova0 start" not in outcome.error
            assert (shown := world.show(server))["status"] == "PAUSED" and why in servers.reason(cloud, shown)
        patch.setattr(secure_shell.settings, "folder", lambda args: None)
        patch.setattr(Cloud, "named", lambda **_: cloud)
        with pytest.raises(Failure, match=why):
            secure_shell.command_line(SimpleNamespace(), server)
        with pytest.raises(DriverError, match=why):
            by_person.start(world.machines["lab1"].guests, server)
    assert [outcome.error for outcome in acting.start(cloud, [server])] == [""]


def test_a_start_after_a_users_pause_reports_the_disk(world, cloud, server, monkeypatch):
    world.do(server, "pause")
    assert "nova0 start" in next(acting.stop(cloud, [server])).error
    driver = world.machines["lab1"].driver
    resume = driver.unpause
    monkeypatch.setattr(driver, "unpause", lambda uuid: resume(uuid) or driver.starve(uuid))  # A container does this.
    for command in (acting.start, acting.stop):
        assert fake.NO_SPACE in next(command(cloud, [server])).error


def test_a_hard_restart_is_refused_during_a_pause_for_space_but_a_deletion_is_not(world, cloud, server, monkeypatch):
    break_disk(world, server, monkeypatch, fake.NO_SPACE)
    assert fake.NO_SPACE in next(acting.restart(cloud, [server], hard=True)).error
    with pytest.raises(DriverError, match=fake.NO_SPACE):
        by_person.reboot(world.machines["lab1"].guests, server, 0)
    assert world.machines["lab1"].driver.find(server).power_state == PowerState.PAUSED
    assert fake.NO_SPACE in servers.reason(cloud, world.show(server))
    assert next(acting.delete(cloud, [server])).said == "is gone"


def test_a_hard_restart_ends_a_pause_for_a_failed_disk(world, cloud, server, monkeypatch):
    break_disk(world, server, monkeypatch, fake.DISK_FAILS)
    assert next(acting.restart(cloud, [server], hard=True)).said == "runs again"


def test_a_restart_on_a_full_host_leaves_a_running_guest_alone(world, cloud, server, monkeypatch):
    def full(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    machine, calls = world.machines["lab1"], []
    with monkeypatch.context() as patch:
        patch.setattr(records, "offload", full)
        for name in ("shut_down", "cut_power", "reset"):
            patch.setattr(machine.driver, name, calls.append)
        assert "free space" in next(acting.restart(cloud, [server], hard=True)).error
        with pytest.raises(DriverError, match="free space"):
            by_person.reboot(machine.guests, server, 0)
    assert not calls
