"""The store in its SQLite file keeps what it acknowledged, undoes what failed, and moves forward only."""

from __future__ import annotations

import sqlite3
import stat
import subprocess
import sys
from _thread import get_native_id

import gevent
import peewee
import pytest
from gevent import monkey

from nova0.controller.db import ageing
from nova0.controller.db.backends import factory, sqlite
from nova0.controller.db.backends.sqlite import SqliteStore
from nova0.controller.db.compute_tables import QuotaRow
from nova0.controller.db.migrations import runner
from nova0.controller.db.operation_tables import FactRow, OutboxRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import StoreDamaged, StoreUnavailable, once_per_snapshot
from tests.upgrade import fixture

pytestmark = [pytest.mark.once, pytest.mark.quick]


@pytest.fixture
def store(tmp_path):
    made = SqliteStore(tmp_path / "store.sqlite")
    yield made
    made.close()


def add(name):
    return OutboxRow.create(event_type=name, payload={}).event_type


def names(store):
    return store.read(lambda: [row.event_type for row in OutboxRow.select().order_by(OutboxRow.id)])


@pytest.mark.covers("S166")
def test_acknowledged_writes_survive_a_kill(tmp_path):
    program = """
from gevent import monkey; monkey.patch_all()
import sys, os, signal
from pathlib import Path
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.backends.sqlite import SqliteStore
from nova0.controller.db.store import StoreDamaged, StoreUnavailable
from nova0.controller.db.operation_tables import OutboxRow
store = SqliteStore(Path(sys.argv[1]))
for n in range(50):
    store.write(lambda: OutboxRow.create(event_type=f"e{n}", payload={}))
    print(n, flush=True)
os.kill(os.getpid(), signal.SIGKILL)
"""
    path = tmp_path / "s.sqlite"
    done = subprocess.run([sys.executable, "-c", program, str(path)], capture_output=True, text=True, timeout=60)
    acknowledged = len(done.stdout.split())
    assert acknowledged == 50
    found = sqlite3.connect(path).execute("SELECT count(*) FROM outbox").fetchone()[0]
    assert found == acknowledged


@pytest.mark.parametrize("number", ["nan", "-nan", "inf", "-inf"])
def test_a_number_that_json_lacks_is_refused(store, number):
    for beside in (None, 2**70):
        payload = {"beside": beside, "nested": [{"value": float(number)}]}
        with pytest.raises(ValueError, match="not finite"):
            store.write(lambda payload=payload: OutboxRow.create(event_type="e", payload=payload))
    lookalike = {"none": None, "number": 0xCB7FF000}  # Its MessagePack form contains the start of an infinity.
    assert store.write(lambda: OutboxRow.create(event_type="e", payload=lookalike)).payload == lookalike


def test_a_new_row_has_its_number_and_no_unknown_column(store):
    row = store.write(lambda: QuotaRow.create(project_id="p", resource="cores", hard_limit=1, other=2))
    assert store.read(lambda: QuotaRow.known("id", row.id)).__data__ == row.__data__


def schema(database):
    """table -> its columns and indexes."""
    found = {}
    for (table,) in database.execute_sql("SELECT name FROM sqlite_master WHERE type='table'"):
        if not table.startswith("sqlite_"):
            columns = database.execute_sql(f'PRAGMA table_info("{table}")').fetchall()
            indexes = [row[1:3] for row in database.execute_sql(f'PRAGMA index_list("{table}")')]
            found[table] = (
                sorted((row[1], row[2].replace("BOOLEAN", "INTEGER"), row[3]) for row in columns),
                sorted(indexes),
            )
    return found


@pytest.mark.covers("S167")
@pytest.mark.parametrize("archive", fixture.archives(), ids=lambda path: path.name)
def test_a_store_of_an_earlier_commit_gets_the_schema_of_a_new_one(archive, tmp_path):
    fixture.unpack(archive, tmp_path)
    old, new = (factory.connect(tmp_path / name, write=True) for name in ("lab1/store.sqlite", "new.sqlite"))
    triggers = "SELECT name, sql FROM sqlite_master WHERE type = 'trigger' ORDER BY name"
    for database in (old, new):
        runner.run(database)
    assert schema(old) == schema(new)
    assert old.execute_sql(triggers).fetchall() == new.execute_sql(triggers).fetchall()


def test_a_new_store_equals_one_that_took_every_step(tmp_path, monkeypatch):
    assert runner.BASELINE_FILE.read_text() == runner.baseline_text()
    dumps = []
    for baseline in (runner.BASELINE, 0):
        monkeypatch.setattr(runner, "BASELINE", baseline)
        database = factory.connect(tmp_path / f"{baseline}.sqlite", write=True)
        runner.run(database)
        dumps.append((database.schema_version(), list(database.connection().iterdump())))
        database.close()
    assert dumps[0] == dumps[1]


def test_each_step_of_an_old_store_is_named_in_the_log(tmp_path, caplog, monkeypatch):
    caplog.set_level("INFO")
    steps = runner.numbered()
    monkeypatch.setattr(runner, "numbered", lambda: steps[:-2])
    SqliteStore(tmp_path / "s.sqlite").close()
    assert "schema" not in caplog.text
    monkeypatch.undo()
    caplog.set_level("INFO")
    SqliteStore(tmp_path / "s.sqlite").close()
    told = [record.args[0] for record in caplog.records if "schema" in record.getMessage()]
    assert told == [path.stem for _, path in steps[-2:]]


def test_the_file_is_for_its_owner_only_and_the_mark_grows(tmp_path):
    path = tmp_path / "s.sqlite"
    store = SqliteStore(path)
    before = store.commit_mark()
    store.write(lambda: add("x"))
    assert store.commit_mark() == before + 1
    store.close()
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    again = SqliteStore(path)
    assert again.commit_mark() == before + 1
    assert again.read(lambda: FactRow.get(FactRow.name == "commit_mark").value) == before + 1
    again.close()


def test_a_transaction_that_changes_nothing_is_no_commit(store):
    heard = []
    store.on_commit(lambda: heard.append(1))
    before = store.commit_mark()
    nothing = FactRow.update(value=1).where(FactRow.name == "none")
    assert store.write(nothing.execute) == 0
    assert (store.commit_mark(), heard) == (before, [])
    store.write(lambda: add("x"))
    assert (store.commit_mark(), heard) == (before + 1, [1])


def test_free_pages_are_given_back_piece_by_piece(store, monkeypatch):
    monkeypatch.setattr("nova0.controller.db.backends.sqlite.PAGES", 20)

    def free():
        return store.read(lambda: DATABASE.execute_sql("PRAGMA freelist_count").fetchone()[0])

    store.write(big)
    store.write(lambda: OutboxRow.delete().execute())
    before = free()
    assert store.shrink()
    assert free() == before - 20
    ageing.give_back(store)
    assert free() == 0


@pytest.mark.covers("S058")
def test_the_loop_runs_on_while_the_store_is_busy(store):
    ticks = []
    ticking = gevent.spawn(lambda: [(ticks.append(1), gevent.sleep(0.001)) for _ in range(1000)])
    sleep = monkey.get_original("time", "sleep")
    store.read(lambda: sleep(0.3))
    ticking.kill()
    assert len(ticks) > 50


def full(store, pages=None):
    """SQLite's own bound on the file: what it says at it is what it says on a full disk. Without `pages`: none."""
    store.maintain(lambda: DATABASE.execute_sql(f"PRAGMA max_page_count = {pages or 1 << 30}").fetchall())


def big():
    return OutboxRow.create(event_type="big", payload={"x": "y" * 200_000})


def test_a_full_store_says_so_undoes_all_and_goes_on_without_a_restart(store, caplog):
    store.write(lambda: add("before"))
    mark = store.commit_mark()
    full(store, 1)  # SQLite takes the present size for less
    for _ in range(3):
        with pytest.raises(StoreUnavailable) as told:
            store.write(big)
        assert told.value.full and "the disk is full" in told.value.message and "free space" in told.value.message
        assert str(store.path) not in told.value.message and str(store.path) in str(told.value)
    assert names(store) == ["before"] and store.commit_mark() == mark
    full(store)
    store.write(big)
    assert names(store) == ["before", "big"] and store.commit_mark() == mark + 1
    assert caplog.text.count("is not writable") == 1 and caplog.text.count("is writable again") == 1


def test_what_fits_is_written_beside_what_does_not(store):
    full(store, 1)
    jobs = [gevent.spawn(lambda closure=closure: store.write(closure)) for closure in (lambda: add("small"), big)]
    gevent.joinall(jobs)
    full(store)
    assert isinstance(jobs[1].exception, StoreUnavailable)
    assert names(store) == (["small"] if jobs[0].successful() else [])


def test_a_commit_that_fails_undoes_every_closure_of_it(store, monkeypatch):
    """As SQLite does when the journal cannot grow: it has rolled back by itself, and a second ROLLBACK is an error."""
    writing = store._connections[0]
    real = writing.execute_sql

    def fails(sql, *rest, **more):
        if sql != "COMMIT":
            return real(sql, *rest, **more)
        real("ROLLBACK")
        cause = sqlite3.OperationalError("database or disk is full")
        cause.sqlite_errorcode = sqlite3.SQLITE_FULL
        error = peewee.OperationalError("database or disk is full")
        error.__context__ = cause
        raise error

    monkeypatch.setattr(writing, "execute_sql", fails)
    for _ in range(2):
        with pytest.raises(StoreUnavailable):
            store.write(lambda: add("lost"))
    monkeypatch.undo()
    store.write(lambda: add("kept"))
    assert names(store) == ["kept"]


def test_the_journal_is_emptied_again_once_a_full_disk_has_room(store, monkeypatch):
    tries = []

    def overwritten():
        tries.append(1)
        if len(tries) == 1:
            cause = sqlite3.OperationalError("database or disk is full")
            cause.sqlite_errorcode = sqlite3.SQLITE_FULL
            error = peewee.OperationalError("database or disk is full")
            error.__context__ = cause
            raise error
        return True

    monkeypatch.setattr("nova0.controller.db.backends.sqlite.QUIET_S", 0.01)
    monkeypatch.setattr(store, "_overwritten", overwritten)
    store.write(lambda: add("one"))
    with gevent.Timeout(10):
        while len(tries) < 2:
            gevent.sleep(0.01)


@pytest.mark.parametrize("done", [lambda path: path.unlink(), lambda path: path.write_bytes(b"")])
def test_a_store_taken_away_while_it_is_open_takes_nothing_more(store, done):
    store.write(lambda: add("kept"))
    done(store.path)
    with pytest.raises(StoreDamaged, match=r"while nova0 was running.*restore a backup"):
        store.write(lambda: add("would be lost"))


def test_a_store_locked_by_another_program_is_not_called_full(store, monkeypatch):
    holder = sqlite3.connect(store.path, isolation_level=None)
    holder.execute("BEGIN IMMEDIATE")
    monkeypatch.setattr("nova0.controller.db.backends.sqlite.BUSY_MS", 10)
    with pytest.raises(StoreUnavailable, match="locked") as told:
        store.write(lambda: add("x"))
    assert not told.value.full
    holder.close()
    store.write(lambda: add("y"))


def test_a_short_read_sees_every_acknowledged_write_and_cannot_write(store):
    for number in range(3):
        store.write(lambda number=number: FactRow.put(name="n", value=number))
        assert store.read_short(lambda: FactRow.known("name", "n").value) == number
    with pytest.raises(peewee.DatabaseError):
        store.read_short(lambda: FactRow.put(name="n", value=9))
    with pytest.raises(FactRow.DoesNotExist):
        store.read_short(lambda: FactRow.known("name", "absent"))
    assert store.read_short(lambda: FactRow.known("name", "n").value) == 2


def test_a_short_read_that_takes_too_long_moves_off_the_event_loop(store, monkeypatch):
    def count():
        numbers = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 5000)"
        return DATABASE.rows(f"{numbers} SELECT count(*) FROM n")[0][0], get_native_id()

    monkeypatch.setattr(sqlite, "MAX_INLINE_S", 60.0)
    assert store.read_short(count) == (5000, get_native_id())
    monkeypatch.setattr(sqlite, "MAX_INLINE_S", -1.0)
    monkeypatch.setattr(sqlite, "INLINE_PAUSE_S", 0.0)
    found, thread = store.read_short(count)
    assert found == 5000 and thread != get_native_id()
    monkeypatch.setattr(sqlite, "MAX_INLINE_S", 60.0)
    store.write(lambda: FactRow.put(name="n", value=1))
    assert store.read_short(lambda: (FactRow.known("name", "n").value, get_native_id())) == (1, get_native_id())

    monkeypatch.setattr(sqlite, "MAX_INLINE_S", -1.0)
    monkeypatch.setattr(sqlite, "INLINE_PAUSE_S", 3600.0)
    store.read_short(count)
    monkeypatch.setattr(sqlite, "MAX_INLINE_S", 60.0)
    assert store.read_short(get_native_id) != get_native_id(), "all short reads use the thread during the pause"


def test_a_shared_result_does_not_outlive_its_snapshot_or_a_write(store):
    def value():
        return once_per_snapshot("n", lambda: [FactRow.known("name", "n").value])

    def change(number):
        FactRow.put(name="n", value=number)
        return value()

    assert store.write(lambda: [change(1), change(2)]) == [[1], [2]]
    for number, read in enumerate((store.read, store.read_short) * 2):
        store.write(lambda number=number: change(number))
        first, second = read(lambda: (value(), value()))
        assert first == [number] and second is first
