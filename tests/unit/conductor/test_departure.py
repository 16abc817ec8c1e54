"""A host leaves for good: its servers end in ERROR with a fault that says so, and can be deleted; its name is free."""

from __future__ import annotations

import pytest
from gevent.event import Event

from nova0.controller.compute.hosts import departure
from nova0.controller.db.compute_tables import AggregateRow, ClaimRow, FaultRow, HostRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.volume.tables import VolumeRow
from nova0.mesh.errors import NotAllowed
from nova0.objects.states import PowerState, VmState
from nova0.rpcapi.conductor import ConductorAPI
from tests.unit.conductor.conftest import ScriptedHost
from tests.waiting import wait_until


def booted(cloud, count):
    uuids = [cloud.boot() for _ in range(count)]
    for uuid in uuids:
        assert cloud.settled(uuid).vm_state == VmState.ACTIVE
    return uuids


def away(cloud, host):
    """Its agents have stopped; what is left is a node that says goodbye. Returns that node's bus."""
    cloud.net.kill(host.bus)
    bus = cloud.net.bus(host.name, "host", ("host",))
    bus.start()
    return bus


def test_its_servers_show_error_and_why_and_are_deleted_like_any_other(cloud):
    host = cloud.host("lab1")
    uuids = booted(cloud, 3)
    cloud.store.write(lambda: AggregateRow.create(name="rack", hosts=["lab0", "lab1"]))
    bus = away(cloud, host)
    assert sorted(bus.stub(ConductorAPI).host_leaves()) == sorted(uuids)
    for uuid in uuids:
        row = cloud.row(uuid)
        assert (row.vm_state, row.task_state, row.host) == (VmState.ERROR, None, None)
        assert row.power_state == PowerState.NOSTATE
        fault = cloud.store.read(lambda uuid=uuid: FaultRow.get(FaultRow.instance_uuid == uuid))
        assert fault.message.startswith("host lab1 left the cluster on 20") and "removed" in fault.message
    assert cloud.store.read(lambda: (ClaimRow.select().count(), HostRow.select().count())) == (0, 0)
    assert cloud.store.read(lambda: AggregateRow.get(AggregateRow.name == "rack").hosts) == ["lab0"]
    assert bus.stub(ConductorAPI).host_leaves() == []  # asked again
    cloud.ask("delete", uuids[0])
    wait_until(lambda: cloud.row(uuids[0]).deleted_at)
    unfinished = OperationRow.select().where(OperationRow.finished_at.is_null())
    wait_until(lambda: not cloud.store.read(unfinished.count))


def test_what_was_under_way_there_ends_too(cloud):
    host = cloud.host("lab1")
    stopping, deleting = booted(cloud, 2)
    preparing = Event()
    host.script["prepare"] = lambda uuid: preparing.set() or Event().wait()
    building = cloud.boot()
    assert preparing.wait(30)
    bus = away(cloud, host)
    cloud.ask("stop", stopping, {"shutdown_timeout_s": 0})
    cloud.ask("delete", deleting)
    told = bus.stub(ConductorAPI).host_leaves()
    assert sorted(told) == sorted([stopping, building])
    assert {cloud.row(uuid).vm_state for uuid in told} == {VmState.ERROR}
    assert {cloud.row(uuid).task_state for uuid in told} == {None}
    wait_until(lambda: cloud.row(deleting).host is None and cloud.row(deleting).deleted_at, timeout_s=180)
    unfinished = OperationRow.select().where(OperationRow.state.in_(("ready", "running")))
    wait_until(lambda: not cloud.store.read(unfinished.count), timeout_s=180)


def test_a_machine_that_comes_under_the_same_name_starts_over(cloud):
    first = cloud.host("lab1")
    booted(cloud, 1)
    first.bus.stub(ConductorAPI).host_leaves()
    first.bus.stop()
    ScriptedHost(cloud.net, "lab1").join()
    row = cloud.store.read(lambda: HostRow.get(HostRow.host == "lab1"))
    assert (row.disabled, row.forced_down, row.servers) == (False, False, 0)
    booted(cloud, 1)


def test_the_controllers_own_machine_does_not_leave(cloud):
    bus = cloud.net.bus(cloud.bus.host, "host", ("host",))
    bus.start()
    with pytest.raises(NotAllowed, match="nova0 destroy"):
        bus.stub(ConductorAPI).host_leaves()


def test_a_host_that_was_evicted_is_forgotten_once_it_has_no_servers(cloud):
    for name in ("lab1", "lab2"):
        cloud.host(name)
    (uuid,) = booted(cloud, 1)
    full = cloud.row(uuid).host
    empty = {"lab1": "lab2", "lab2": "lab1"}[full]

    def names():
        return {row.host for row in cloud.store.read(lambda: list(HostRow.select()))}

    assert departure.forget_evicted(cloud.store, ["lab1", "lab2"]) == [empty] and names() == {full}
    cloud.ask("delete", uuid)
    wait_until(lambda: cloud.row(uuid).deleted_at)
    assert departure.forget_evicted(cloud.store, []) == [] and names() == {full}
    assert departure.forget_evicted(cloud.store, [full]) == [full] and names() == set()


def test_a_host_that_was_evicted_is_known_while_it_may_run_a_deleted_server(cloud):
    """Eviction is not fencing: the guest may still use its address."""
    host = cloud.host("lab1")
    (uuid,) = booted(cloud, 1)
    cloud.net.kill(host.bus)
    cloud.ask("delete", uuid)
    wait_until(lambda: cloud.row(uuid).deleted_at)
    assert departure.forget_evicted(cloud.store, ["lab1"]) == []
    cloud.store.write(lambda: HostRow.change({"host": "lab1"}, forced_down=True))
    wait_until(lambda: cloud.row(uuid).host is None)
    assert departure.forget_evicted(cloud.store, ["lab1"]) == ["lab1"]


def test_the_volumes_that_it_kept_show_error_and_are_in_no_pool(cloud):
    def kept_on(host):
        row = {"project_id": "p", "user_id": "u", "size_gb": 1, "type_id": "t", "zone": "nova"}
        return VolumeRow.create(**row, status="available", host=host, backend="file").id

    bus = away(cloud, cloud.host("lab1"))
    ids = cloud.store.write(lambda: [kept_on("lab1"), kept_on("lab2")])
    bus.stub(ConductorAPI).host_leaves()
    rows = cloud.store.read(lambda: [VolumeRow.one("id", one) for one in ids])
    assert [(row.status, row.host) for row in rows] == [("error", None), ("available", "lab2")]
