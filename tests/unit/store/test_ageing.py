"""What was deleted leaves the store after a time, in pieces; what is still needed of it stays, and the file shrinks."""

from __future__ import annotations

import gc
import sqlite3
import time
from pathlib import Path
from uuid import uuid4

import gevent
import pytest

from nova0.config import CONF
from nova0.controller.compute import usage
from nova0.controller.compute.hosts import reports
from nova0.controller.compute.operations.staged import new_disk_id
from nova0.controller.db import ageing, slow_clock
from nova0.controller.db.activity.table import ActivityRow
from nova0.controller.db.compute_tables import (
    ActionEventRow,
    ActionRow,
    FaultRow,
    FlavorRow,
    InstanceRow,
    PastInstanceRow,
)
from nova0.controller.db.image_tables import ImageMemberRow, ImageRow
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.image import catalogue, storage
from nova0.controller.recovery import archive
from nova0.controller.upkeep import DAY_S, Upkeep
from nova0.objects.flavor import Flavor
from nova0.objects.host import GuestInfo
from nova0.objects.image import ImageRef
from nova0.objects.instance import Cdrom, Rescue
from nova0.objects.server_spec import ServerSpec
from nova0.objects.states import PowerState
from tests import stores
from tests.timing import also_timed, batch_costs

FLAVOR = {"name": "m1.tiny", "vcpus": 2, "memory_mb": 512, "root_gb": 1, "flavor_id": "1", "extra_specs": {"a": "b"}}
SPEC = ServerSpec(flavor=Flavor(**FLAVOR))
KINDS = (InstanceRow, ActionRow, ActionEventRow, FaultRow, OperationRow, ImageRow, ImageMemberRow, FlavorRow)
NOWHERE = Path("/nonexistent")  # no image has bytes


@pytest.fixture
def store(tmp_path):
    made = stores.open_store(tmp_path / "store.sqlite")
    yield made
    made.close()


def a_server(uuid, deleted_days_ago=None, **more):
    """In a transaction: a server with a history of one action, event, fault and operation."""
    ended = None if deleted_days_ago is None else time.time() - deleted_days_ago * DAY_S
    began = (ended or time.time()) - 3600
    InstanceRow.create(
        **{
            "uuid": uuid, "generation": 3, "name": f"name-{uuid}", "hostname": "s", "project_id": "p", "user_id": "u",
            "vm_state": "deleted" if ended else "active", "spec": SPEC, "reservation_id": "r", "created_at": began,
            "launched_at": began, "deleted_at": ended, "terminated_at": ended, "host": None if ended else "lab1",
        } | more
    )  # fmt: skip
    action = ActionRow.create(instance_uuid=uuid, action="create", request_id="r", start_time=began)
    ActionEventRow.create(action_id=action.id, event="boot", start_time=began)
    FaultRow.create(instance_uuid=uuid, message="no", created_at=began)
    OperationRow.create(kind="boot", subject=uuid, state="done", request_id="r", created_at=began, finished_at=began)


def an_image(id, deleted_days_ago, **more):
    ImageRow.create(id=id, status="deleted", deleted_at=time.time() - deleted_days_ago * DAY_S, **more)


def counts(store):
    return store.read(lambda: {table.__name__: table.select().count() for table in KINDS})


def aged(store, days=90):
    return ageing.Purge(time.time() - days * DAY_S).run(store)


def test_only_what_was_deleted_long_ago_goes_and_with_it_its_history(store):
    def fill():
        a_server("old", 91)
        a_server("recent", 89)
        a_server("there")
        an_image("i-old", 91)
        an_image("i-recent", 1)
        FlavorRow.create(**FLAVOR | {"flavor_id": "9", "deleted_at": time.time() - 91 * DAY_S})
        FlavorRow.create(**FLAVOR | {"flavor_id": "10"})

    store.write(fill)
    expected = store.read(lambda: ageing.count(time.time() - 90 * DAY_S))
    assert expected.pop("migrations") == 0
    assert aged(store) == expected
    assert len(expected) == 7 and set(expected.values()) == {1}
    left = counts(store)
    assert left["InstanceRow"] == left["ActionRow"] == left["ActionEventRow"] == left["FaultRow"] == 2
    assert {row.uuid for row in store.read(lambda: list(InstanceRow.select()))} == {"recent", "there"}
    assert [row.id for row in store.read(lambda: list(ImageRow.select()))] == ["i-recent"]
    assert not aged(store).total()


def test_a_server_that_a_host_still_has_to_remove_or_an_operation_works_on_stays(store):
    def fill():
        a_server("owed", 200, host="lab7")
        a_server("busy", 200)
        OperationRow.create(kind="delete", subject="busy", state="running", request_id="r", created_at=0)

    store.write(fill)
    aged(store)
    assert {row.uuid for row in store.read(lambda: list(InstanceRow.select()))} == {"owed", "busy"}
    assert store.read(lambda: OperationRow.select().where(OperationRow.state == "running").count()) == 1


def test_of_a_server_that_is_there_old_operations_and_faults_go_and_actions_stay(store):
    def fill():
        a_server("there")
        for day in (300, 200):
            moment = time.time() - day * DAY_S
            FaultRow.create(instance_uuid="other", message=f"{day}", created_at=moment)
            ActionRow.create(instance_uuid="there", action="reboot", request_id="r", start_time=moment)
            OperationRow.create(
                kind="reboot", subject="there", state="done", request_id="r", created_at=moment, finished_at=moment
            )

    store.write(fill)
    aged(store)
    assert [row.message for row in store.read(lambda: list(FaultRow.select()))] == ["no", "200"]
    assert counts(store)["OperationRow"] == 1
    assert counts(store)["ActionRow"] == 3


def test_old_actions_beyond_the_limit_go_with_their_events(store, monkeypatch):
    def act(uuid, days_ago):
        row = ActionRow.create(
            instance_uuid=uuid, action="a", request_id="r", finish_time=time.time() - days_ago * DAY_S
        )
        return ActionEventRow.create(action_id=row.id, event="e").action_id

    monkeypatch.setattr(ageing, "MAX_ACTIONS", 2)
    ages = {"old": (200, 150, 120, 100), "recent": (200, 30, 20, 10), "few": (200, 150)}
    ids = store.write(lambda: {uuid: [act(uuid, days) for days in each] for uuid, each in ages.items()})
    announced = store.read(lambda: ageing.count(time.time() - 90 * DAY_S))
    assert +aged(store) == {"actions": 3, "events": 3} == {name: count for name, count in announced.items() if count}
    kept = sorted([*ids["old"][2:], *ids["recent"][1:], *ids["few"]])
    assert store.read(lambda: sorted(row.id for row in ActionRow.select())) == kept
    assert store.read(lambda: sorted(row.action_id for row in ActionEventRow.select())) == kept


def test_a_host_that_was_away_for_longer_still_learns_that_its_guest_was_deleted(store):
    store.write(lambda: a_server("00000000-0000-4000-8000-000000000001", 400))
    aged(store)

    def guest(uuid):
        return GuestInfo(uuid=uuid, generation=2, power_state=PowerState.RUNNING)

    gone, never = "00000000-0000-4000-8000-000000000001", "00000000-0000-4000-8000-000000000002"
    unassigned = store.write(lambda: reports.reconcile("lab9", [guest(gone), guest(never)]))
    assert [getattr(one, "uuid", one) for one in unassigned] == [gone]
    row = store.read(lambda: PastInstanceRow.get())
    assert (row.generation, row.deleted_at < time.time() - 399 * DAY_S) == (3, True)


def test_usage_reports_are_the_same_before_and_after(store):
    def report():
        spans = store.read(lambda: usage.of_servers(time.time() - 500 * DAY_S, time.time(), None))
        return [
            (getattr(span, "row", span).uuid, getattr(span, "row", span).name, round(span.hours, 6),
             {name: getattr(span, "row", span).flavor.get(name) for name in ("name", "vcpus", "memory_mb", "root_gb")})
            for span in spans
        ]  # fmt: skip

    store.write(lambda: list(map(a_server, "bac", (100, 91, 2))))
    before = report()
    aged(store)
    assert report() == before and [one[0] for one in before] == ["a", "b", "c"]
    assert store.read(lambda: "extra_specs" not in PastInstanceRow.get().flavor)


@pytest.mark.once
@also_timed
def test_ten_thousand_go_in_pieces_that_keep_nobody_waiting_and_the_file_shrinks(store, timed):
    count = 10_000 if timed else 3_000  # Counting calls is slow, but the rows must outweigh the empty tables.

    def fill(first):
        for number in range(first, first + 500):
            a_server(f"{number:08}", 100, user_data=None, metadata={"text": "x" * 300})
        ActivityRow.delete().execute()  # The activity log has a retention of its own.

    for first in range(0, count, 500):
        store.write(lambda first=first: fill(first))
    store.maintain(store._overwritten)
    full = store.path.stat().st_size
    gc.freeze()  # as a controller does: one look through all that other tests have left takes longer than the bound
    try:
        with batch_costs(store, timed) as costs:
            removed = ageing.Purge(time.time() - 90 * DAY_S).run(store)
    finally:
        gc.unfreeze()
    ageing.give_back(store)
    assert removed["servers"] == count and removed.total() == 5 * count
    assert max(costs) < 0.25, f"a cost of {max(costs):.3f} s in one transaction"
    store.maintain(store._overwritten)
    assert store.path.stat().st_size < full / 3, (full, store.path.stat().st_size)


def test_others_write_between_two_pieces(store):
    store.write(lambda: [a_server(f"{n}", 100) for n in range(300)] and None)
    written = []
    aged_all = gevent.spawn(lambda: ageing.Purge(time.time() - 50 * DAY_S).run(store, lambda: gevent.sleep(0.01)))
    while not aged_all.ready():
        written.append(store.write(lambda: a_server(f"new-{len(written)}")))
    assert len(written) > 3


class Clocks:
    """The wall clock and the seconds that this machine has run, as a test moves them."""

    def __init__(self, monkeypatch):
        self.wall, self.run = time.time(), 0.0
        monkeypatch.setattr(slow_clock, "now", lambda: self.wall)
        monkeypatch.setattr(slow_clock.time, "clock_gettime", lambda which: self.run)

    def pass_(self, days):
        self.wall += days * DAY_S
        self.run += days * DAY_S


def test_a_clock_that_jumps_ages_nothing(store, monkeypatch):
    clocks = Clocks(monkeypatch)
    store.write(lambda: a_server("x", 10))
    keeping = Upkeep(store, NOWHERE)
    keeping.once()
    clocks.wall += 400 * DAY_S  # while it runs
    keeping.once()
    for _ in range(5):
        Upkeep(store, NOWHERE).once()  # and at restarts
    clocks.pass_(1)
    keeping.once()
    assert counts(store)["InstanceRow"] == 1
    clocks.wall -= 400 * DAY_S  # somebody mends it
    keeping.once()
    clocks.pass_(70)
    keeping.once()
    assert counts(store)["InstanceRow"] == 1, "81 days"
    clocks.pass_(11)
    keeping.once()
    assert counts(store)["InstanceRow"] == 0


@pytest.mark.parametrize("is_first_start", [False, True])
def test_retention_continues_after_the_clock_has_shown_1970(store, monkeypatch, is_first_start):
    clocks = Clocks(monkeypatch)
    store.write(lambda: (a_server("old", 80), a_server("running")))
    keeping = Upkeep(store, NOWHERE)
    if not is_first_start:
        keeping.once()
    right, clocks.wall = clocks.wall, 600
    keeping.once()
    assert counts(store)["InstanceRow"] == 2
    clocks.wall = right
    clocks.pass_(11)
    keeping.once()
    assert counts(store)["InstanceRow"] == 1


def test_a_clock_that_was_a_month_behind_has_no_lasting_effect(store, monkeypatch):
    clocks, keeping = Clocks(monkeypatch), Upkeep(store, NOWHERE)
    keeping.once()
    clocks.wall -= 30 * DAY_S
    assert store.write(keeping.clock.now) == clocks.wall, "nothing may be deleted by a time that is still ahead"
    clocks.wall += 30 * DAY_S
    assert store.read(slow_clock.lag_s) == pytest.approx(0, abs=1)


def test_a_store_that_rested_for_long_makes_up_for_it(store, monkeypatch):
    clocks = Clocks(monkeypatch)
    store.write(lambda: a_server("x", 0))
    Upkeep(store, NOWHERE).once()
    clocks.wall += 91 * DAY_S  # switched off
    keeping = Upkeep(store, NOWHERE)
    keeping.once()
    assert counts(store)["InstanceRow"] == 1
    clocks.pass_(31)
    keeping.once()
    assert counts(store)["InstanceRow"] == 0


def test_the_option_turns_it_off(store):
    store.write(lambda: list(map(a_server, ("x", "new"), (4000, None))))
    CONF.set_override("deleted_rows_days", 0)
    try:
        Upkeep(store, NOWHERE).once()
    finally:
        CONF.clear_override("deleted_rows_days")
    assert counts(store)["InstanceRow"] == 2
    Upkeep(store, NOWHERE).once()
    assert counts(store)["InstanceRow"] == 1


@pytest.mark.once
def test_a_store_of_an_earlier_version_shrinks_too(tmp_path):
    path = tmp_path / "old.sqlite"
    stores.open_store(path).close()
    old = sqlite3.connect(path, isolation_level=None)
    old.execute("PRAGMA auto_vacuum = 0")
    old.execute("PRAGMA journal_mode = delete")
    old.execute("VACUUM")
    assert old.execute("PRAGMA auto_vacuum").fetchone()[0] == 0
    old.close()
    empty = path.stat().st_size
    store = stores.open_store(path)
    try:
        store.write(lambda: [an_image(f"i{n}", 100, properties={"x": "y" * 50_000}) for n in range(100)] and None)
        store.maintain(store._overwritten)
        full = path.stat().st_size
        aged(store)
        ageing.give_back(store)
        store.maintain(store._overwritten)
        assert full - empty > 4_000_000 > 200_000 > path.stat().st_size - empty
    finally:
        store.close()


def test_bytes_of_deleted_images_are_swept_and_no_id_leads_out_of_their_folder(store, tmp_path):
    """Rows may come from a backup, or from a database on another machine."""
    storage.make_folder(tmp_path)
    statuses = {"gone": "deleted", "kept": "active", "../key": "deleted", "../secret": "active"}
    for name in statuses:
        (storage.folder(tmp_path) / name).touch()
    store.write(lambda: [ImageRow.create(id=name, status=status) for name, status in statuses.items()])
    catalogue.sweep(store, tmp_path)
    assert [name for name in statuses if not (storage.folder(tmp_path) / name).exists()] == ["gone"]
    with pytest.raises(FileNotFoundError):
        storage.send(tmp_path, "../secret", 0, 1)
    assert store.read(lambda: archive.stored_images(DATABASE)) == ["kept"]


def test_the_id_of_a_deleted_image_stays_taken_while_a_server_is_made_of_it(store):
    """Hosts keep its bytes under that id: a stranger's image of the same id and size would boot them."""

    def fill():
        for name in ("root", "kernel", "unused"):
            an_image(name, 100)
        for name, days in (("lives", None), ("other", None), ("deleted", 1)):
            a_server(name, days)
        InstanceRow.change({"uuid": "lives"}, image_id="root", kernel_id="kernel")
        InstanceRow.change({"uuid": "deleted"}, image_id="unused")

    store.write(fill)
    aged(store)
    assert store.read(lambda: sorted(row.id for row in ImageRow.select())) == ["kernel", "root"]


def test_the_ids_of_rescue_and_cd_images_stay_taken_too(store):
    rescue, cd = (ImageRef(id=str(uuid4()), name="i", size=1, sha512="0" * 128, disk_format="iso") for _ in range(2))

    def fill():
        for id in (rescue.id, cd.id, "unused"):
            an_image(id, 100)
        a_server("rescued", spec=ServerSpec(flavor=SPEC.flavor, rescue=Rescue(image=rescue, disk=new_disk_id())))
        a_server("with a CD", spec=ServerSpec(flavor=SPEC.flavor, cdrom=Cdrom(image=cd)))

    store.write(fill)
    aged(store)
    assert store.read(lambda: {row.id for row in ImageRow.select()}) == {rescue.id, cd.id}
