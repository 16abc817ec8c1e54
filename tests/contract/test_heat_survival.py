"""The stacks of the real Heat survive the replacement of the controller."""

import shutil
import time

import pytest

from tests import heat, stores
from tests.contract.lab import running
from tests.contract.test_heat import SMALL, wait_for
from tests.faults.test_controllers import LEASE, leader_among
from tests.faults.test_standby import wait_for_loss
from tests.faults.writers import copied_until
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.full]


def populate(lab):
    """Create a stack, and return a function that verifies and deletes it on the new controller."""
    for machine in lab.machines:
        heat.install(machine.state)
    lab.controller.run("addon", "enable", "heat")
    stack = heat.Stack(tenant := lab.tenant(), SMALL).wait()
    outputs = stack.outputs()

    def verify():
        lab.wait_for_host()
        wait_for(lab, "running")
        assert stack.wait().outputs() == outputs and len(outputs["secret"]) == 32
        stack.delete()
        assert {kind for kind, count in lab.inventory(tenant).items() if count} <= {"security groups"}

    return verify


def test_a_backup_is_restored_on_a_new_machine(tmp_path):
    with running(tmp_path) as lab:
        verify, run = populate(lab), lab.controller.run
        run("backup", str(tmp_path / "b.tar"))
        lab.controller.kill()
        shutil.rmtree(lab.controller.state)
        run("restore", str(tmp_path / "b.tar"), "--yes")
        run("node", "rekey")
        run("up", "--daemon")
        lab.host.run("down")
        lab.host.run("up", "--daemon", "--join", f"127.0.0.1:{lab.controller.environment['NOVA0_MESH__DOOR_PORT']}")
        lab.wait_for_host()
        run("store", "accept")
        assert "is not installed" in lab.controller.json("addon", "list")[0]["error"]
        heat.install(lab.controller.state)
        run("addon", "enable", "heat")
        verify()


def test_a_standby_is_promoted(tmp_path):
    with running(tmp_path) as lab:
        lab.controller.run("standby", "add", "lab2")
        verify, moment = populate(lab), time.monotonic()
        wait_until(lambda: copied_until(lab.host) > moment)
        lab.controller.kill()
        wait_for_loss(lab.host)
        lab.host.run("standby", "promote", "--yes")
        lab.controller = lab.host
        verify()


def test_another_controller_takes_over(tmp_path):
    with running(tmp_path, NOVA0_STORE=stores.location(tmp_path / "store", "postgresql"), **LEASE) as lab:
        others = [lab.machine("lab3"), lab.machine("lab4")]
        for one in others:
            one.join(lab.controller.run("token", "--role", "controller").stdout, "--port", one.port, "--no-host")
        lab.wait_for_host()
        verify = populate(lab)
        lab.controller.kill()
        lab.controller = leader_among(others)
        lab.port = lab.controller.port
        verify()
