"""The explorer on three fake hosts: kills, links that are cut or slow, full disks, steps of the clock."""

from __future__ import annotations

import time

import gevent
import pytest
from gevent.event import Event

from nova0.controller.compute.operations import attach_interface, delete, evacuate, live_migrate, staged
from nova0.controller.conductor.operation import Operation
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.scheduler.hosts import claims
from nova0.mesh.errors import CallTimeout
from nova0.mesh.surface import MEMBER, Surface, call
from nova0.objects.states import PowerState
from tests.local_net import LocalNet
from tests.operations import checker
from tests.operations.explorer import explore
from tests.operations.world import CONTROLLER, HOSTS

SHARING = ("lab2", "lab3")
LONGEST_S = 0.4  # of a fault: twice what the conductor waits for a silent host here


def explored(world, option, monkeypatch, seed, operations):
    option("reclaim_instance_interval", 3600)
    option("shelved_offload_time", -(seed % 2))
    monkeypatch.setitem(Operation.ask.__kwdefaults__, "timeout_s", LONGEST_S / 2)
    for module, name in (
        (delete, "TIMEOUT_S"),
        (staged, "TRANSFER_TIMEOUT_S"),
        (attach_interface, "UNDO_TIMEOUT_S"),
        (live_migrate, "SETTLE_TIMEOUT_S"),
        (evacuate, "UNDO_TIMEOUT_S"),
    ):
        monkeypatch.setattr(module, name, LONGEST_S / 8)
    real = time.time

    def lasting(machines, begin, end):
        def fault(rng):
            machine = rng.choice(machines)
            begin(machine)
            gevent.sleep(rng.uniform(0, LONGEST_S))
            end(machine)

        return fault

    def clock_step(rng):
        offset = rng.choice((-86_400, -400, 0, 400, 86_400))
        monkeypatch.setattr(time, "time", lambda: real() + offset)
        world.log_in()  # a token of another time is refused

    def death(rng):
        """A host loses its power, is fenced and evacuated, and comes back."""
        host = rng.choice(HOSTS)
        driver = world.machines[host].driver
        world.kill(host)
        for guest in driver.found():
            if guest.power_state in (PowerState.RUNNING, PowerState.PAUSED):
                driver.crash(guest.uuid)
        world.fence(host)
        for (server,) in world.sql("SELECT uuid FROM instance WHERE host = ? AND deleted_at IS NULL", host):
            world.ask(server, "evacuate", "POST", "/action", {"evacuate": {}}, version="2.94")
        gevent.sleep(rng.uniform(0, LONGEST_S))
        world.fence(host, False)
        world.start(host)

    faults = [
        death,
        lasting(HOSTS, world.apart.add, world.apart.remove),
        lasting(HOSTS, world.kill, world.start),
        lasting([CONTROLLER], world.kill, world.start),
        lasting(HOSTS, world.cut.add, world.cut.remove),
        lasting(HOSTS, lambda host: world.slow.update({host: 2 * LONGEST_S}), world.slow.pop),
        lasting([CONTROLLER, *HOSTS], world.full.add, world.full.remove),
        clock_step,
        lambda rng: world.compare(),
    ]
    try:
        assert len(explore(world, seed, operations, faults)) > 10
    finally:
        monkeypatch.undo()
        world.log_in()


@pytest.mark.covers("S030", "S083", "S084", "S216")
@pytest.mark.parametrize("seed", range(2))
def test_whatever_happens_all_comes_to_rest_sound(world, option, monkeypatch, seed):
    """The simulation runs many more seeds, but not on PostgreSQL."""
    explored(world, option, monkeypatch, seed, 100)


def test_the_checker_sees_what_is_wrong(world):
    server, host = world.boot(host="lab1"), "lab1"
    disk = world.host_dirs[host] / "instances" / server / "disk.qcow2"
    assert checker.complaints(world) == []
    moved = disk.rename(disk.with_name("disk-0.qcow2"))
    world.store.write(lambda: (InstanceRow.change({"uuid": server}, task_state="pausing"), claims.free(server)))
    world.machines[host].driver.cut_power(server)
    found = "\n".join(checker.complaints(world))
    for words in (moved.name, "the data of", "tasks without an operation", "claims: ", "power state 4"):
        assert words in found
    world.clear()


@pytest.mark.parametrize("killed", [False, True])
def test_a_delayed_call_ends_although_its_request_was_acknowledged(killed):
    running, finish, net = Event(), Event(), LocalNet()

    class Waiting(Surface):
        topic = "user/waiting"

        @call(allow=MEMBER, repeatable=True)
        def wait(self) -> bool:
            """Return when the test allows it."""
            running.set()
            return finish.wait()

    caller, host = net.bus("lab1"), net.bus("lab2")
    host.serve(Waiting())
    host.start()
    caller.start()
    answer = gevent.spawn(caller.stub(Waiting, "lab2", request_id="delayed").wait)
    assert running.wait(60)
    caller.acknowledge(["delayed"])
    if killed:
        net.kill(host)
        with pytest.raises(CallTimeout, match="killed while working"):
            answer.get()
    else:
        finish.set()
        assert answer.get() is True
