"""The rbd driver polls a real Ceph from one process, and sends no commands to the monitors of an unused pool."""

import os
import signal
from pathlib import Path

import pytest

from nova0.host.volumes.rbd import access, driver
from tests.unit.volumes.ceph_lab import Guest
from tests.unit.volumes.test_rbd import cluster, entry, lab_kind, long_first_look  # noqa: F401
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.once]


@pytest.fixture
def poll(lab, monkeypatch):
    """Return a function that polls the pool once from a host, which otherwise does not poll."""

    def poll_from(host="store"):
        pool = lab.machines[host].volumes.drivers["pool"]
        pool._looking.join()
        pool._look()
        assert not lab.pool(host).trouble

    monkeypatch.setattr(driver.RbdVolumeDriver, "upkeep", lambda self: [])
    return poll_from


def clients():
    """Return the IDs of this process's children that run client.py."""
    children = Path(f"/proc/self/task/{os.getpid()}/children").read_text().split()
    return [int(pid) for pid in children if str(access.CLIENT) in Path(f"/proc/{pid}/cmdline").read_text()]


def audited(cluster, action):  # noqa: F811
    """Return the entries that the monitor has written to its audit log during `action`."""

    def log_after_marker():
        cluster.run("ceph", "log", marker := os.urandom(8).hex())
        log = cluster.folder / "cluster.log"
        wait_until(lambda: marker in log.read_text())
        return [one for one in log.read_text().splitlines() if "cmd=" in one and '"prefix": "log"' not in one]

    before = len(log_after_marker())
    action()
    return [one for one in log_after_marker()[before:] if "get_command_descriptions" not in one]


def test_one_process_polls_an_unused_pool_without_monitor_commands(lab, cluster, poll):  # noqa: F811
    lab.create()
    for _ in range(3):
        poll()
    running = clients()
    assert audited(cluster, lambda: [poll() for _ in range(20)]) == []
    assert clients() == running and len(running) == 1
    lab.kill("store")
    assert clients() == []


@pytest.mark.parametrize("fault", [signal.SIGKILL, signal.SIGSTOP])
def test_a_polling_process_that_dies_or_hangs_is_replaced(poll, monkeypatch, fault):
    poll()
    [first] = clients()
    os.kill(first, fault)
    with monkeypatch.context() as patch:
        patch.setattr(access, "POLL_TIMEOUT_S", 0.1)
        poll()
    poll()
    [second] = clients()
    assert second != first


def test_the_polling_process_is_renewed_before_it_grows(poll, monkeypatch):
    monkeypatch.setattr(access, "MAX_POLLS", 1)
    poll()
    [first] = clients()
    poll()
    [second] = clients()
    assert second != first


@pytest.mark.covers("S004")
def test_the_next_poll_records_the_client_of_an_export_that_another_host_issued(lab, cluster, poll):  # noqa: F811
    volume = lab.create()
    lab.host("heir")
    poll("heir")
    with Guest(target := lab.attach(volume)):
        poll("heir")
        assert f"client {target.user} " in cluster.run("rados", "-p", "volumes", "listomapkeys", f"nova0.{volume.id}")
    lab.api.delete(lab.next(volume))
