"""Many hosts and servers in one process: what keeps the fake driver worth having."""

from __future__ import annotations

import gc
import resource
import time

import gevent
import pytest
from gevent.pool import Pool

from nova0.host.compute import upkeep
from nova0.host.guests import networks
from nova0.host.operations import adopt
from nova0.host.virt.fake import FakeGuest
from nova0.objects.network.topology import in_piece
from nova0.objects.states import PowerState
from nova0.processes.lifecycle import YOUNG_OBJECTS
from nova0.system import threads
from tests.api.stretches import Stretches
from tests.unit.host.lab import a_view, an_instance

HOSTS, SERVERS_EACH = 1000, 10
LOOP_S = 0.050  # the longest stretch of processor time on the loop's thread


def peak_mib() -> float:
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024


@pytest.mark.covers("S239")
@pytest.mark.full
def test_a_thousand_hosts_hold_ten_thousand_servers(lab, monkeypatch):
    # Each host lists all others after one has come or gone: on one loop that is a million members, again and again.
    monkeypatch.setattr(networks, "TOGETHER_S", 86_400.0)
    monkeypatch.setattr(upkeep, "LOOK_S", 86_400.0)
    before, started = peak_mib(), time.monotonic()
    names = [f"h{number}" for number in range(HOSTS)]
    for name in names:
        lab.host(name)
        gevent.sleep(0)

    def fill(name: str) -> None:
        compute = lab.compute(name)
        servers = [an_instance(number) for number in range(1, SERVERS_EACH + 1)]
        for server in servers:
            compute.prepare(server, [in_piece(a_view(*servers))])
            compute.start(server.uuid, 1)

    pool = Pool(20)
    gevent.joinall([pool.spawn(fill, name) for name in names], raise_error=True)
    guests = (guest for machine in lab.machines.values() for guest in machine.driver.found())
    running = sum(guest.power_state == PowerState.RUNNING for guest in guests)
    print(f"{running} servers on {HOSTS} hosts: {time.monotonic() - started:.0f} s, {peak_mib() - before:.0f} MiB more")
    assert running == HOSTS * SERVERS_EACH
    assert peak_mib() - before < 1024


@pytest.mark.parametrize(("count", "timed"), [(2_000, False), pytest.param(10_000, True, marks=pytest.mark.timing)])
def test_a_host_with_ten_thousand_servers_goes_on_serving_while_it_compares(lab, count, timed):
    """At its start, and each minute."""
    machine = lab.host()
    servers = [an_instance(number) for number in range(1, count + 1)]
    lab.conductor.placed, lab.conductor.page = servers, 200
    lab.conductor.views = [a_view(*servers[start : start + 1000]) for start in range(0, len(servers), 1000)]
    machine.driver._all = {
        one.uuid: FakeGuest(1, one.name, one.domain_name, "/nowhere", power=PowerState.RUNNING) for one in servers
    }
    longest = {}
    thresholds = gc.get_threshold()
    gc.collect()  # A host process sets up its garbage collector in this way when it has started.
    gc.freeze()
    gc.set_threshold(YOUNG_OBJECTS)
    try:
        for name, step in (("take up", adopt.adopt), ("look again", adopt.adopt), ("each minute", adopt.reconcile)):
            stretches = Stretches(timed=timed)
            with stretches:
                gevent.spawn(step, machine.guests).get()
            longest[name] = stretches.loop_s
    finally:
        gc.set_threshold(*thresholds)
        gc.unfreeze()
    assert len(machine.records.all()) == count
    assert {name: f"{took * 1000:.0f} ms" for name, took in longest.items() if took > LOOP_S} == {}


def test_the_fake_driver_lets_other_work_run_while_it_lists_guests(lab, monkeypatch):
    driver = lab.host().driver
    uuids = [str(number) for number in range(500)]
    driver._all = {uuid: FakeGuest(1, uuid, uuid, "/nowhere") for uuid in uuids}
    monkeypatch.setattr(threads, "TURN_S", -1.0)  # Each turn is over at once.
    gevent.spawn(driver._all.pop, uuids[-1])
    assert [guest.uuid for guest in driver.found()] == uuids[:-1]
