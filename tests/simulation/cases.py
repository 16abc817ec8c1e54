"""Scenarios with a fixed course, for `scripts/simulate --case NAME`. The seed only varies their timing."""

import _socket
import socket
import sys
import types

import gevent

from tests.simulation import faults, recoveries, unattended
from tests.simulation.cloud import Cloud
from tests.simulation.faults import DAY_S
from tests.simulation.system import leaks
from tests.simulation.system.kernel import KERNEL
from tests.waiting import wait_until


def _started():
    (cloud := Cloud()).start()
    return cloud


def lasting_failures():
    """Each lasting failure of a host or of the controller causes an alert, which ends with it."""
    run = unattended.Run(1)
    run.cloud.start()
    for fault, machine in faults.lasting(run.cloud):
        run.lasting_failure(fault, machine)
    wait_until(lambda: not run.cloud.webhook.open, lambda: run.cloud.webhook.open, unattended.RECOVERY_S, 5)


def promotion_of_a_replaced_controller():
    """Hosts took the new lab1 for an earlier start of the old one, and refused all its calls."""
    cloud = _started()
    cloud.kill(cloud.controller)
    cloud.power_on(cloud.controller)
    for _ in range(2):
        wait_until(cloud.is_connected)
        recoveries.promote(cloud, KERNEL.rng, replace=True)
    for machine in cloud.hosts:
        body = {"name": "new", "imageRef": cloud.admin.need("images"), "flavorRef": "42", "networks": "none"}
        id = cloud.admin.call("POST", "/v2.1/servers", {"server": body | {"host": machine.name}})["server"]["id"]
        wait_until(lambda id=id: cloud.status_of(id) == "ACTIVE", f"a server starts on {machine.name}")


def abandoned_copy_of_a_disk():
    """A copy stayed until its server was deleted, if a promotion had lost the operation that made it."""
    cloud = _started()
    copy = cloud.host.state / f"images/_transfers/{cloud.admin.need('servers')}-0123456789abcdef"
    copy.parent.mkdir(parents=True, exist_ok=True)
    copy.write_text("data")
    for days in (0, 2):
        cloud.skip(days * DAY_S)
    assert copy.exists()
    cloud.skip(2 * DAY_S)
    assert not copy.exists()


# The simulation must end each of the following cases.


def native_thread():
    gevent.threadpool.start_new_thread(int, ())


def real_socket():
    _socket.SocketType(socket.AF_INET).connect(("127.0.0.1", 9))


def real_clock():
    sys.modules["leaking"] = types.ModuleType("leaking")
    sys.modules["leaking"].now = leaks.REAL_CLOCKS[0]
