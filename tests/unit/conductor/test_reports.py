"""What hosts tell each minute: only what is new is written down."""

from __future__ import annotations

import gevent
import msgspec
import pytest

from nova0.controller.compute.hosts import reports
from nova0.controller.db.compute_tables import ActionRow, HostRow, InstanceRow
from nova0.controller.scheduler.hosts import claims
from nova0.controller.scheduler.hosts.host_view import Taken
from nova0.mesh.errors import NotAllowed
from nova0.objects.host import GuestInfo
from nova0.objects.states import PowerState, VmState
from nova0.rpcapi.conductor import ConductorAPI
from tests.waiting import wait_until

pytestmark = pytest.mark.quick


@pytest.mark.covers("S002")
@pytest.mark.once
def test_an_idle_cloud_writes_nothing_to_disk(cloud, monkeypatch):
    host = cloud.host("lab1")
    uuid = cloud.boot()
    cloud.settled(uuid)
    conductor = host.bus.stub(ConductorAPI)
    said = host.host_state()
    before, journal = cloud.store.commit_mark(), (cloud.tmp_path / "store.sqlite-wal").read_bytes()
    conductor.report(said)
    conductor.reconcile_guests(host.guests())
    assert cloud.store.commit_mark() == before
    assert (cloud.tmp_path / "store.sqlite-wal").read_bytes() in (journal, b"")

    conductor.report(msgspec.structs.replace(said, memory_mb=said.memory_mb + 1))
    assert cloud.store.commit_mark() == before + 1
    assert cloud.store.read(lambda: HostRow.one("host", "lab1").memory_mb) == said.memory_mb + 1

    monkeypatch.setattr(reports, "KEPT_S", 0.0)  # for when it was last heard is shown after a restart
    conductor.report(msgspec.structs.replace(said, memory_mb=said.memory_mb + 1))
    assert cloud.store.commit_mark() == before + 2


def test_a_host_reports_its_own_capacity_and_no_others(cloud):
    victim, evil = cloud.host("lab1"), cloud.host("lab2")
    with pytest.raises(NotAllowed, match="lab2 may not report for lab1"):
        evil.bus.stub(ConductorAPI).report(msgspec.structs.replace(victim.host_state(), memory_mb=1))
    assert cloud.store.read(lambda: HostRow.one("host", "lab1").memory_mb) == victim.memory_mb


@pytest.mark.parametrize("told", ["at once", "with all guests"])
def test_a_paused_server_that_runs_again_is_active(cloud, told):
    host = cloud.host("lab1")
    uuid = cloud.boot()
    cloud.settled(uuid)
    cloud.ask("pause", uuid)
    wait_until(lambda: cloud.row(uuid).vm_state == VmState.PAUSED)
    host.guests_here[uuid] = PowerState.RUNNING  # by virsh resume, say
    conductor = host.bus.stub(ConductorAPI)
    if told == "at once":
        conductor.power_changed(uuid, 1, PowerState.RUNNING)
    else:
        conductor.reconcile_guests(host.guests())
    row = wait_until(lambda: row if (row := cloud.row(uuid)).vm_state != VmState.PAUSED else None)
    assert (row.vm_state, row.power_state, row.task_state) == (VmState.ACTIVE, PowerState.RUNNING, None)
    actions = ActionRow.select().where(ActionRow.instance_uuid == uuid).order_by(ActionRow.id)
    shown = cloud.store.read(lambda: [(row.action, row.message) for row in actions])
    assert shown[-1] == ("unpause", "the server is running again on lab1")


def test_a_host_says_nothing_of_a_server_that_is_anothers(cloud):
    host, evil = cloud.host("lab1", memory_mb=16384), cloud.host("lab2")
    uuid = cloud.boot()
    assert cloud.settled(uuid).host == "lab1"
    off = GuestInfo(uuid=uuid, generation=1, power_state=PowerState.SHUTDOWN)
    evil.bus.stub(ConductorAPI).power_changed(uuid, 1, PowerState.SHUTDOWN)
    assert [one.reason for one in evil.bus.stub(ConductorAPI).reconcile_guests([off])] == ["moved"]
    running, host.guests_here[uuid] = host.guests(), PowerState.SHUTDOWN  # it says so again when it is asked
    host.bus.stub(ConductorAPI).power_changed(uuid, 2, PowerState.SHUTDOWN)  # nor its own of another generation
    gevent.sleep(0.2)  # for that question
    host.bus.stub(ConductorAPI).reconcile_guests(running)  # answered after the casts were heard
    assert cloud.row(uuid).vm_state == VmState.ACTIVE
    assert evil.bus.stub(ConductorAPI).instances_after(0) == []


def test_the_host_a_server_moved_from_keeps_its_guest_while_the_move_may_go_back(cloud):
    """As a resize that waits a day for a person: nothing is at work, and both hosts hold room."""
    source, target = cloud.host("lab1", memory_mb=16384), cloud.host("lab2")
    uuid = cloud.boot()
    assert cloud.settled(uuid).host == "lab1"
    limits = {"vcpus": 99, "memory_mb": 99999, "disk_gb": 999}

    def moved():
        claims.claim(uuid, "lab2", Taken(vcpus=1, memory_mb=512, disk_gb=1), limits, "move")
        InstanceRow.change({"uuid": uuid}, host="lab2")

    cloud.store.write(moved)
    there = GuestInfo(uuid=uuid, generation=1, power_state=PowerState.SHUTDOWN)
    assert source.bus.stub(ConductorAPI).reconcile_guests([there]) == []
    cloud.store.write(lambda: claims.free(uuid, "lab1"))
    assert [one.uuid for one in source.bus.stub(ConductorAPI).reconcile_guests([there])] == [uuid]
    assert target.bus.stub(ConductorAPI).reconcile_guests([there]) == []


@pytest.mark.parametrize("was_defined", [True, False])
def test_a_report_from_before_a_guests_start_stops_nothing(cloud, was_defined):
    host = cloud.host("lab1")
    uuid = cloud.settled(cloud.boot()).uuid
    late = [msgspec.structs.replace(guest, power_state=PowerState.SHUTDOWN) for guest in host.guests() if was_defined]
    host.bus.stub(ConductorAPI).reconcile_guests(late)
    assert (cloud.row(uuid).vm_state, cloud.row(uuid).power_state) == (VmState.ACTIVE, PowerState.RUNNING)
