"""A host that answers as no host of ours would: it wastes its own time, not the controller's."""

from __future__ import annotations

import pytest
from gevent.event import Event

from nova0.controller.conductor import base, engine, execution, operation
from nova0.controller.db.base_table import DATABASE
from nova0.mesh.errors import BadArguments, Cancelled, OutcomeUnknown
from nova0.objects.errors import DriverError
from nova0.objects.host import GuestInfo
from nova0.objects.states import PowerState
from nova0.rpcapi.conductor import ConductorAPI
from tests.waiting import wait_until


@pytest.mark.parametrize("error", [OutcomeUnknown("x"), Cancelled("x"), BadArguments("x", used=True)], ids=str)
def test_a_host_that_has_itself_asked_again_without_end_is_left(cloud, monkeypatch, error):
    monkeypatch.setattr(base, "ASK_AGAIN_MOST_S", 0.01)
    evil = cloud.host("evil", memory_mb=16384, vcpus=16)
    cloud.host("good")

    def script(uuid, *args):
        raise error

    evil.script["prepare"] = evil.script["delete"] = script
    uuid = cloud.boot()
    row = cloud.settled(uuid)
    assert (row.host, row.vm_state) == ("good", "active")
    assert len(evil.asked) <= 2 * operation.NEW_ID_TRIES


def test_a_host_that_never_ends_what_it_is_asked_keeps_no_boot_elsewhere_waiting(cloud, monkeypatch):
    """threat: a host that promises much room, and holds every operation that the controller has under way."""
    cloud.crash()
    for module in (engine, base):
        monkeypatch.setattr(module, "AT_ONCE", 8)
    monkeypatch.setattr(execution, "ENOUGH_S", 0.2)
    cloud.open()
    evil, end = cloud.host("evil", memory_mb=100_000, vcpus=100), Event()
    evil.script["prepare"] = lambda uuid: end.wait(60)
    held = [cloud.boot() for _ in range(30)]
    wait_until(lambda: len(evil.asked) == 4 and cloud.controller.context.asked["evil"] == 4)
    wait_until(lambda: all(cloud.row(uuid).host for uuid in held))  # else the rest makes the next host the fuller one
    cloud.host("good", memory_mb=1_000_000, vcpus=100)
    for _ in range(3):
        row = cloud.settled(cloud.boot())
        assert (row.host, row.vm_state) == ("good", "active")
    assert len(evil.asked) == 4
    end.set()
    assert {cloud.settled(uuid, 30).vm_state for uuid in held} == {"active"}
    assert not cloud.controller.context.asked


@pytest.mark.once
def test_an_error_of_megabytes_is_cut_where_it_enters(cloud, caplog):
    """threat: a host's words fill the controller's log and store."""
    evil = cloud.host("evil", memory_mb=16384, vcpus=16)
    cloud.host("good")

    def script(uuid, *args):
        raise DriverError("no " * 2_000_000)

    def stored_bytes():
        return cloud.store.read(lambda: DATABASE.pragma("page_count") * DATABASE.pragma("page_size"))

    before = stored_bytes()
    evil.script["prepare"] = evil.script["delete"] = script
    uuid = cloud.boot()
    assert cloud.settled(uuid).host == "good"
    assert max(len(line) for line in caplog.messages) < 20_000
    evil.script = {"delete": script}
    cloud.ask("delete", uuid)
    wait_until(lambda: cloud.row(uuid).deleted_at)
    assert stored_bytes() < before + 200_000
    wal = cloud.tmp_path / "store.sqlite-wal"
    assert not wal.exists() or wal.stat().st_size < 5_000_000


def test_a_host_tells_of_guests_without_number_in_a_few_lines(cloud, caplog):
    """threat: a line in the log for each guest that was never there, and a call for each time one is named."""
    evil = cloud.host("evil")
    cloud.host("good", memory_mb=16384, vcpus=16)
    uuid = cloud.boot()
    assert cloud.settled(uuid).host == "good"
    conductor = evil.bus.stub(ConductorAPI)
    unknown = [
        GuestInfo(uuid=f"5a0f8c9e-0000-4000-8000-{n:012}", generation=1, power_state=PowerState.RUNNING)
        for n in range(3000)
    ]
    others = [GuestInfo(uuid=uuid, generation=1, power_state=PowerState.SHUTDOWN)] * 500
    caplog.clear()
    assert {one.uuid for one in conductor.reconcile_guests(unknown + others)} == {uuid}
    assert len([line for line in caplog.messages if "evil" in line]) < 50
    wait_until(lambda: not cloud.controller.removals._hosts)
    assert len(evil.asked) < 10
    assert cloud.row(uuid).power_state == PowerState.RUNNING
