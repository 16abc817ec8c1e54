"""Servers asked for together are placed by one decision: all of them, as many as were asked for at least, or none."""

from __future__ import annotations

from collections import Counter

import pytest

from nova0.controller.conductor import instance_actions
from nova0.controller.db.base_table import new_id
from nova0.controller.db.compute_tables import ClaimRow, FaultRow, HostRow, InstanceRow, ServerGroupRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.scheduler.hosts import claims
from nova0.objects.server_spec import ServerSpec
from nova0.objects.states import TaskState, VmState
from tests.unit.conductor.conftest import TINY


def boot(cloud, number, at_least=None, group=None):
    """What POST /servers writes for max_count = number, min_count = at_least; the uuids."""
    uuids = [new_id() for _ in range(number)]

    def closure():
        hints = {}
        if group is not None:
            row = ServerGroupRow.create(name="g", project_id="p", user_id="u", policy=group, members=uuids)
            hints["group"] = row.uuid
        for uuid in uuids:
            InstanceRow.create(
                uuid=uuid, name="s", hostname="s", project_id="p", user_id="u", vm_state=VmState.BUILDING,
                task_state=TaskState.SCHEDULING, reservation_id="r-together",
                spec=ServerSpec(flavor=TINY, requested_networks="none", hints=hints),
            )  # fmt: skip
            instance_actions.begin(
                "boot", uuid, cloud.context(), {"batch": "r-together", "at_least": at_least or number}
            )

    cloud.store.write(closure)
    return uuids


def states(cloud, uuids):
    return Counter(str(cloud.settled(uuid, 60).vm_state) for uuid in uuids)


def nothing_is_taken(cloud):
    return cloud.store.read(lambda: (ClaimRow.select().count(), {row.servers for row in HostRow.select()})) == (0, {0})


@pytest.mark.covers("S160")
def test_a_request_for_many_spreads_over_equal_hosts(cloud):
    for n in range(4):
        cloud.host(f"lab{n}")
    uuids = boot(cloud, 10)
    assert states(cloud, uuids) == {"active": 10}
    per_host = Counter(cloud.row(uuid).host for uuid in uuids)
    assert max(per_host.values()) - min(per_host.values()) <= 1 and len(per_host) == 4


def test_without_room_for_all_none_is_placed_and_each_says_why(cloud):
    cloud.host("lab1", memory_mb=1024), cloud.host("lab2", memory_mb=1024)  # room for 2 and 2
    uuids = boot(cloud, 5)
    assert states(cloud, uuids) == {"error": 5}
    messages = cloud.store.read(lambda: [f.message for f in FaultRow.select().where(FaultRow.instance_uuid.in_(uuids))])
    assert len(messages) == 5 and all("capacity for 4 of 5" in message for message in messages)
    assert nothing_is_taken(cloud)
    assert not any(host for host in (cloud.row(uuid).host for uuid in uuids))


def test_as_many_as_fit_where_fewer_were_asked_for_at_least(cloud):
    cloud.host("lab1", memory_mb=1024), cloud.host("lab2", memory_mb=1024)
    uuids = boot(cloud, 6, at_least=3)
    assert states(cloud, uuids) == {"active": 4, "error": 2}
    assert Counter(cloud.row(uuid).host for uuid in uuids) == {"lab1": 2, "lab2": 2, None: 2}


@pytest.mark.parametrize(("policy", "hosts"), [("affinity", 1), ("anti-affinity", 3)])
def test_members_of_a_group_asked_for_together_keep_its_policy(cloud, policy, hosts):
    for n in range(3):
        cloud.host(f"lab{n}")
    uuids = boot(cloud, 3, group=policy)
    assert states(cloud, uuids) == {"active": 3}
    assert len({cloud.row(uuid).host for uuid in uuids}) == hosts


def test_a_group_that_cannot_be_kept_places_none(cloud):
    cloud.host("lab1"), cloud.host("lab2")
    uuids = boot(cloud, 3, group="anti-affinity")
    assert states(cloud, uuids) == {"error": 3} and nothing_is_taken(cloud)


@pytest.mark.covers("S160", "S162")
def test_three_hundred_boots_at_once_end_within_one_of_each_other(cloud):
    for n in range(8):
        cloud.host(f"lab{n}", memory_mb=512 * 50, vcpus=50)
    cloud.controller.engine._looking.kill()
    uuids = [cloud.boot() for _ in range(300)]
    cloud.crash()
    cloud.open()
    for uuid in uuids:
        assert cloud.settled(uuid, 120).vm_state == VmState.ACTIVE
    per_host = cloud.store.read(lambda: {row.host: row.servers for row in HostRow.select()})
    assert sum(per_host.values()) == 300 and max(per_host.values()) - min(per_host.values()) <= 1, per_host
    assert cloud.store.read(lambda: Counter(c.host for c in ClaimRow.select())) == per_host


def meanwhile(cloud, monkeypatch, closure):
    """Another commits `closure(requests)` after the first boot has read its batch, and before it chooses hosts."""
    scheduler = cloud.controller.scheduler
    select_many = scheduler.select_many

    def late(requests, at_least):
        monkeypatch.setattr(scheduler, "select_many", select_many)
        cloud.store.write(lambda: closure(requests))
        scheduler.stale()
        return select_many(requests, at_least)

    monkeypatch.setattr(scheduler, "select_many", late)


def test_a_server_that_is_deleted_while_its_batch_is_decided_takes_no_room(cloud, monkeypatch):
    def deleted(requests):
        OperationRow.change({"subject": requests[1].uuid}, state="failed", fence=9)
        InstanceRow.change({"uuid": requests[1].uuid}, deleted_at=1.0, vm_state=VmState.DELETED, task_state=None)

    cloud.host("lab1")
    meanwhile(cloud, monkeypatch, deleted)
    assert states(cloud, boot(cloud, 2)) == {"active": 1, "deleted": 1}
    assert cloud.store.read(ClaimRow.select().count) == 1


def test_a_batch_that_another_conductor_placed_meanwhile_does_not_fail_for_want_of_room(cloud, monkeypatch):
    def placed(requests):
        for request in requests:
            claims.claim(request.uuid, "lab1", request.takes, limits)
            InstanceRow.change({"uuid": request.uuid}, host="lab1", node="lab1")

    cloud.host("lab1", memory_mb=1024)
    cloud.controller.scheduler.views()
    limits = cloud.controller.scheduler.limits("lab1")
    meanwhile(cloud, monkeypatch, placed)
    assert states(cloud, boot(cloud, 2)) == {"active": 2}
