"""A boot ends in ACTIVE, or in ERROR with a reason a person can act on; nothing is left taken."""

from __future__ import annotations

from dataclasses import replace

import gevent
import pytest

from nova0.controller.compute.operations.boot import Boot
from nova0.controller.conductor.base import HostSilent, RetryAfter
from nova0.controller.conductor.execution import Execution
from nova0.controller.db.compute_tables import ActionEventRow, ActionRow, ClaimRow, FaultRow, HostRow
from nova0.controller.errors import Conflict
from nova0.controller.network import facade
from nova0.mesh.errors import CallTimeout
from nova0.objects.errors import ControllerUnavailable, DriverError, ImageUnusable, NoSpace, NoValidHost
from nova0.objects.flavor import Flavor
from nova0.objects.states import PowerState, VmState
from tests.unit.conductor.conftest import ScriptedHost
from tests.waiting import wait_until

pytestmark = [pytest.mark.postgresql, pytest.mark.quick]

BIG = Flavor(flavor_id="9", name="m1.big", vcpus=1, memory_mb=4096, root_gb=1)


def fault(cloud, uuid):
    return cloud.store.read(
        lambda: FaultRow.select().where(FaultRow.instance_uuid == uuid).order_by(FaultRow.id.desc()).first()
    )


def taken(cloud):
    return cloud.store.read(lambda: {h.host: (h.servers, h.memory_mb_used) for h in HostRow.select()})


@pytest.mark.covers("S398", "S372", "S173", "S174")
def test_a_server_becomes_active_and_its_steps_are_shown(cloud):
    cloud.host("lab1")
    uuid = cloud.boot()
    row = cloud.settled(uuid)
    assert (row.vm_state, row.power_state, row.host) == (VmState.ACTIVE, PowerState.RUNNING, "lab1")
    assert row.launched_at
    action = cloud.store.read(lambda: ActionRow.get(ActionRow.instance_uuid == uuid))
    assert action.action == "create" and action.finish_time and action.message is None
    events = cloud.store.read(
        lambda: [(e.event, e.result) for e in ActionEventRow.select().order_by(ActionEventRow.id)]
    )
    assert ("prepare", "Success") in events and ("start", "Success") in events


def steps(cloud):
    return cloud.store.read(
        lambda: [(one.event, one.result) for one in ActionEventRow.select().order_by(ActionEventRow.id)]
    )


def test_steps_without_a_host_call_between_them_share_a_commit(cloud, monkeypatch):
    recorded, write = [], Execution._write

    def counting(self, also, **columns):
        write(self, also, **columns)
        recorded.append(columns["step"])

    monkeypatch.setattr(Execution, "_write", counting)
    cloud.host("lab1")
    cloud.settled(cloud.boot())
    wait_until(lambda: None in recorded)
    assert recorded == ["prepare", "start", None]
    assert steps(cloud) == [(step, "Success") for step in ("schedule", "address", "prepare", "start", "finish")]


def test_a_shared_commit_allows_a_step_that_retries_and_a_last_step(cloud, monkeypatch, caplog):
    finish, retries = Boot.finish, [RetryAfter(seconds=0)]
    monkeypatch.setattr(
        Boot, "finish", lambda self: retries.pop() if retries else replace(finish(self), with_next=True)
    )
    cloud.host("lab1")
    assert cloud.settled(cloud.boot()).vm_state == VmState.ACTIVE
    assert not retries and "could not be recorded" not in caplog.text


def test_a_failure_in_a_shared_commit_is_attributed_to_its_step_and_frees_the_claim(cloud, monkeypatch):
    def exhausted(*_):
        raise Conflict("No more IP addresses available")

    monkeypatch.setattr(facade, "allocate", exhausted)
    cloud.host("lab1")
    row = cloud.settled(cloud.boot())
    assert (row.vm_state, fault(cloud, row.uuid).message) == (VmState.ERROR, "No more IP addresses available")
    assert steps(cloud) == [("schedule", "Success"), ("address", "Error")]
    assert taken(cloud) == {"lab1": (0, 0)}


@pytest.mark.covers("S005", "S111", "S368", "S125", "S128", "S146")
def test_no_valid_host_names_what_each_filter_left(cloud):
    cloud.host("lab1", memory_mb=1024)
    cloud.host("lab2", memory_mb=1024)
    row = cloud.settled(cloud.boot(BIG))
    assert row.vm_state == VmState.ERROR and row.host is None
    message = fault(cloud, row.uuid).message
    assert "No valid host was found" in message
    assert "2 hosts" in message and "RamFilter left 0" in message
    assert taken(cloud) == {"lab1": (0, 0), "lab2": (0, 0)}


@pytest.mark.covers("S111", "S001")
def test_without_any_host_a_server_ends_in_error(cloud):
    cloud.controller.scheduler._started -= 60  # the time to gather hosts is over
    row = cloud.settled(cloud.boot())
    assert row.vm_state == VmState.ERROR
    assert "0 hosts" in fault(cloud, row.uuid).message


@pytest.mark.covers("S005", "S125")
def test_the_host_with_most_free_memory_is_chosen(cloud):
    for name, memory in (("lab1", 2048), ("lab2", 8192), ("lab3", 4096)):
        cloud.host(name, memory_mb=memory)
    assert cloud.settled(cloud.boot()).host == "lab2"


def test_a_host_that_fails_is_left_clean_and_another_tried(cloud):
    def no_space(uuid):
        raise NoSpace("lab1: no space for image x (needs 2 GiB, 1 free in /x): free space")

    first = cloud.host("lab1", memory_mb=16384)
    first.script["prepare"] = no_space
    second = cloud.host("lab2")
    row = cloud.settled(cloud.boot())
    assert (row.vm_state, row.host, row.generation) == (VmState.ACTIVE, "lab2", 2)
    assert ("delete", row.uuid) in first.asked
    assert taken(cloud) == {"lab1": (0, 0), "lab2": (1, 512)}
    assert second.guests_here[row.uuid] == PowerState.RUNNING


def test_on_one_host_the_fault_is_in_that_hosts_own_words(cloud):
    def damaged(uuid):
        raise ImageUnusable("lab1: image x: it is cut short: upload it again")

    cloud.host("lab1").script["prepare"] = damaged
    found = fault(cloud, cloud.settled(cloud.boot()).uuid)
    assert found.message == "lab1: image x: it is cut short: upload it again"
    assert "No valid host was found. 0 hosts" in found.details


@pytest.mark.covers("S157", "S273")
def test_when_all_hosts_fail_the_fault_gives_each_reason_and_nothing_is_kept(cloud):
    hosts = [cloud.host(f"lab{i}") for i in (1, 2, 3, 4)]
    for host in hosts:

        def broken(uuid, name=host.name):
            raise DriverError(f"{name}: qemu exited: bad machine type")

        host.script["prepare"] = broken
    row = cloud.settled(cloud.boot())
    assert row.vm_state == VmState.ERROR and row.host is None
    details = fault(cloud, row.uuid).details
    assert details.count("bad machine type") == 3, "three hosts are tried, not more"
    assert cloud.store.read(lambda: ClaimRow.select().count()) == 0
    assert all(not host.guests_here for host in hosts)


@pytest.mark.covers("S084", "S160", "S159", "S168")
def test_a_hundred_at_once_on_a_host_with_room_for_ten(cloud):
    cloud.host("lab1", memory_mb=512 * 10, vcpus=100)
    uuids = [cloud.boot() for _ in range(100)]
    rows = [cloud.settled(uuid, 60) for uuid in uuids]
    assert sum(row.vm_state == VmState.ACTIVE for row in rows) == 10
    assert sum(row.vm_state == VmState.ERROR for row in rows) == 90
    assert taken(cloud) == {"lab1": (10, 5120)}


def test_a_host_that_dies_before_it_has_leave_costs_nothing(cloud):
    first = cloud.host("lab1", memory_mb=16384)
    first.script["start"] = lambda uuid, generation: (cloud.net.kill(first.bus), gevent.sleep(30))
    cloud.host("lab2")
    row = cloud.settled(cloud.boot(), 40)
    assert (row.vm_state, row.host) == (VmState.ACTIVE, "lab2")


def test_a_host_that_dies_with_permission_keeps_the_server_until_it_returns(cloud):
    first = cloud.host("lab1", memory_mb=16384)
    first.script["start_permitted"] = lambda uuid, generation: (cloud.net.kill(first.bus), gevent.sleep(60))
    cloud.host("lab2")
    uuid = cloud.boot()
    row = wait_until(lambda: row if (row := cloud.row(uuid)).vm_state != VmState.BUILDING else None, timeout_s=120)
    assert (row.vm_state, row.host) == (VmState.ERROR, "lab1"), "it may be running there: not started elsewhere"
    assert "nova0 fence lab1" in fault(cloud, uuid).details
    assert taken(cloud)["lab1"][0] == 1
    again = cloud.host("lab1")
    again.guests_here[uuid] = PowerState.RUNNING
    row = wait_until(lambda: row if (row := cloud.row(uuid)).vm_state == VmState.ACTIVE else None)
    assert row.host == "lab1" and ("start", uuid) not in again.asked


@pytest.mark.parametrize(("times", "ends"), [(1, VmState.ACTIVE), (99, VmState.ERROR)])
def test_a_host_that_found_our_store_away_is_asked_again_but_not_for_ever(cloud, times, ends):
    refusals = [ControllerUnavailable("its database does not answer")] * times

    def prepare(uuid):
        if refusals:
            raise refusals.pop()

    cloud.host("lab1").script["prepare"] = prepare
    assert cloud.settled(cloud.boot()).vm_state == ends


def after_a_failed_selection(cloud, monkeypatch, action):
    """Run an action when the scheduler has found no host for the first time, before the boot learns of that."""
    scheduler, actions = cloud.controller.scheduler, [action]
    select_many = scheduler.select_many

    def selecting(*args):
        try:
            return select_many(*args)
        except NoValidHost:
            if actions:
                actions.pop()()
            raise

    monkeypatch.setattr(scheduler, "select_many", selecting)


def test_a_boot_uses_the_first_host_if_it_arrives_during_the_selection(cloud, monkeypatch):
    after_a_failed_selection(cloud, monkeypatch, lambda: cloud.host("lab1"))
    assert cloud.settled(cloud.boot()).host == "lab1"


def test_a_boot_waits_for_the_first_report_of_a_connected_host(cloud, monkeypatch):
    cloud.controller.scheduler._started -= 3600
    host, gathering = ScriptedHost(cloud.net, "lab1"), cloud.controller.scheduler.still_gathering
    monkeypatch.setattr(cloud.controller.scheduler, "still_gathering", lambda: (gathering(), host.join())[0])
    assert cloud.settled(cloud.boot()).host == "lab1"


def test_a_host_that_never_reports_does_not_hold_up_a_boot_for_ever(cloud, monkeypatch):
    monkeypatch.setattr("nova0.controller.scheduler.scheduler.FIRST_REPORT_TIMEOUT_S", 0.1)
    cloud.controller.scheduler._started -= 3600
    ScriptedHost(cloud.net, "lab1")
    assert "No valid host" in fault(cloud, cloud.settled(cloud.boot()).uuid).message


@pytest.mark.parametrize(("timeouts", "state"), [(2, VmState.ACTIVE), (999, VmState.ERROR)])
def test_a_server_stays_in_build_while_a_reachable_host_is_slow_to_start_it(cloud, monkeypatch, timeouts, state):
    ask, errors = Boot.ask, [CallTimeout("no answer")] * timeouts

    def ask_a_slow_host(self, host, method, *args, **options):
        answer = ask(self, host, method, *args, **options)
        if method == "start" and errors:
            raise HostSilent(f"{host} is unreachable") from errors.pop()
        return answer

    monkeypatch.setattr(Boot, "ask", ask_a_slow_host)
    monkeypatch.setattr(Boot, "settle", lambda self: RetryAfter(seconds=600))
    cloud.host("lab1")
    assert cloud.settled(cloud.boot()).vm_state == state


def test_a_boot_after_the_start_waits_for_the_controllers_own_host_while_it_changes_its_key(cloud, monkeypatch):
    """The controller revokes the machine's old key first, so the host counts as having left for up to a second."""
    scheduler = cloud.controller.scheduler
    cloud.host("ctl").bus.stop()
    wait_until(lambda: cloud.controller.liveness.is_down("ctl"))
    gathering = scheduler.still_gathering
    monkeypatch.setattr(scheduler, "still_gathering", lambda: (gathering(), ScriptedHost(cloud.net, "ctl").join())[0])
    assert cloud.settled(cloud.boot()).host == "ctl"
