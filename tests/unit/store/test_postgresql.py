"""A PostgreSQL that stops, hangs, fills up, or is another one: callers wait within bounds; nothing happens twice."""

from __future__ import annotations

import os
import shutil
import signal
import subprocess
import time
from contextlib import closing

import gevent
import pytest

from nova0.controller.db import facts, witness
from nova0.controller.db.backends import factory
from nova0.controller.db.backends.postgresql import TWICE, PostgresqlStore
from nova0.controller.db.operation_tables import OutboxRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import CommitUnknown, StoreDamaged, StoreUnavailable, Topic, after_commit
from tests import stores
from tests.timing import also_timed
from tests.unit.store.test_contract import add, block, names
from tests.waiting import wait_until

pytestmark = pytest.mark.once


@pytest.fixture
def server():
    return stores.server()


@pytest.fixture
def url(tmp_path):
    return stores.location(tmp_path, "postgresql")


@pytest.fixture
def opened(request):
    def open_one(url, timeout_s=60):
        made = PostgresqlStore(url, 3, timeout_s)
        request.addfinalizer(made.close)
        return made

    return open_one


@pytest.fixture
def pair(request):
    primary = stores.new_server()
    request.addfinalizer(primary.remove)
    primary.database("cloud")
    standby = primary.standby(synchronous=True)
    request.addfinalizer(standby.remove)
    return primary, standby


def name_of(url):
    return url.partition("@/")[2].partition("?")[0]


def test_the_suite_can_have_every_closure_run_twice(url, opened, monkeypatch):
    monkeypatch.setenv(TWICE, "1")
    store, runs = opened(url), []
    store.write(lambda: (runs.append(add("run")), after_commit(lambda: runs.append("after"))))
    store.read(lambda: runs.append(names()))
    assert runs == ["run", "run", "after", ["run"], ["run"]]


def test_commits_of_two_processes_do_not_wait_for_each_other(url, opened):
    one, other, runs = opened(url), opened(url), []

    def until_the_other_is_done():
        runs.append(add("slow"))
        while len(runs) < 2:
            block(0.01)

    slow = gevent.spawn(one.write, until_the_other_is_done)
    wait_until(lambda: runs, "the first is in its transaction")
    runs.append(other.write(lambda: add("quick")))
    slow.get()
    assert runs == ["slow", "quick"]


def test_connections_are_bounded_and_given_back(server, url, opened):
    before = len(os.listdir("/proc/self/fd"))
    store = opened(url)
    gevent.joinall([gevent.spawn(store.read, names) for _ in range(200)], raise_error=True)
    assert (
        len(server.sql(f"SELECT 1 FROM pg_stat_activity WHERE datname = '{name_of(url)}' AND usename = 'nova0'")) == 3
    )
    store.close()
    assert len(os.listdir("/proc/self/fd")) <= before


@pytest.mark.parametrize("how", ["stop", "kill"])
def test_requests_wait_for_a_server_that_comes_back(server, url, opened, how):
    store = opened(url)
    store.write(lambda: add("before"))
    getattr(server, how)()
    waiting = [gevent.spawn(store.write, lambda: add("during")), gevent.spawn(store.read, names)]
    server.start()
    gevent.joinall(waiting, raise_error=True)
    assert store.read(names) == ["before", "during"]


@also_timed
def test_nobody_waits_for_a_silent_server_beyond_the_bound(server, url, opened, timed):
    store = opened(url, 1)
    store.read(names)

    def refused(ask):
        began = time.monotonic()
        with pytest.raises(StoreUnavailable, match="database is unreachable"):
            ask(lambda: add("never"))
        return time.monotonic() - began

    server.send(signal.SIGSTOP)
    try:
        waiting = [gevent.spawn(refused, ask) for ask in (store.write, store.read) * 300]
        longest_s = max(one.get(timeout=60) for one in waiting)  # All are refused while the server is stopped.
        if timed:
            assert longest_s < 6  # libpq waits 2 s for a connection at least
    finally:
        server.send(signal.SIGCONT)
    assert store.write(names) == []


def test_a_statement_that_was_given_up_ends_on_the_server(server, url, opened):
    with pytest.raises(StoreUnavailable):
        opened(url, 1).read(lambda: DATABASE.rows("SELECT pg_sleep(600)"))
    wait_until(lambda: not server.sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'"), "it has ended")


def test_a_commit_without_an_answer_happens_once(pair, opened):
    """With its standby away the primary commits and does not say so."""
    primary, standby = pair
    waiting, hasty, runs, news = opened(primary.url("cloud")), opened(primary.url("cloud"), 2), [], []
    hasty.subscribe(Topic.WORK, news.append)
    standby.stop()
    writing = gevent.spawn(waiting.write, lambda: (runs.append(add("a")), after_commit(lambda: runs.append("after"))))
    with pytest.raises(CommitUnknown) as unknown:
        hasty.write(lambda: add("b"))
    assert "Nothing was changed" not in unknown.value.message
    primary.kill()
    primary.start()
    wait_until(lambda: primary.sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep'"), "it has asked")
    assert not writing.ready(), "not before the standby has it"
    standby.start()
    writing.get()
    assert runs == ["a", "after"] and hasty.write(names) == ["a", "b"] and news == [None]


def test_a_commit_that_never_reached_the_promoted_standby_is_made_there(pair, opened):
    primary, standby = pair
    store = opened(primary.url("cloud", standby))
    store.write(lambda: add("a"))
    mark = store.commit_mark()
    standby.stop()
    writing = gevent.spawn(store.write, lambda: add("b"))
    wait_until(lambda: primary.sql("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep'"), "it is committing")
    primary.kill()
    standby.start()
    standby.promote()
    assert writing.get() == "b" and store.read(names) == ["a", "b"] and store.commit_mark() > mark


def test_a_standby_that_was_behind_is_not_taken_in_silence(pair, opened):
    primary, standby = pair
    store = opened(primary.url("cloud", standby))
    standby.stop()
    primary.sql("ALTER SYSTEM RESET synchronous_standby_names")
    primary.sql("SELECT pg_reload_conf()")
    store.write(lambda: add("acknowledged"))
    primary.kill()
    standby.start()
    standby.promote()
    opened(standby.url("cloud")).write(lambda: add("of a process that knows nothing"))
    for ask in (store.read, store.write) * 2:
        with pytest.raises(StoreDamaged, match=r"lacks commits.*restart nova0"):
            ask(names)


@pytest.mark.root
def test_a_full_disk_refuses_writes_until_it_has_room(server, url, opened):
    store, disk = opened(url, 2), server.folder / "small"
    disk.mkdir(exist_ok=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=256k", "tmpfs", disk], check=True)
    try:
        shutil.chown(disk, "nobody")
        server.sql(f"CREATE TABLESPACE small LOCATION '{disk}'")
        server.sql("ALTER TABLE outbox SET TABLESPACE small", name_of(url))

        def big():
            OutboxRow.create(event_type="big", payload=os.urandom(300_000).hex())

        with pytest.raises(StoreUnavailable, match=r"is full.*free space") as refused:
            store.write(big)
        assert not refused.value.full and store.read(names) == []
        subprocess.run(["mount", "-o", "remount,size=16m", disk], check=True)
        store.write(big)
        assert store.read(names) == ["big"]
    finally:
        server.sql("DROP TABLE outbox", name_of(url))
        server.sql("DROP TABLESPACE small")
        subprocess.run(["umount", "--lazy", disk], check=True)


@pytest.mark.parametrize(
    ("wrong", "remedy"),
    [
        ("postgresql://nova0:hunter2@127.0.0.1:1/x", "start PostgreSQL"),
        ("postgresql://nova0:a@hunter2@db/x", "%40"),
        ("postgresql://nova0:hunter2/a@db/x", "%2F"),
        ("postgresql://nova0:hunter2%zz@db/x", "%25"),
        ("postgresql://nova0:hunter2@/none?host={}", "createdb"),
        ("postgresql://nova0:hunter2@/postgres?host={}", "OWNER TO"),
        ("mysql://nova0:hunter2@db/x", "use postgresql://"),
    ],
)
def test_a_database_that_cannot_be_used_is_named_with_the_remedy_and_no_password(server, wrong, remedy, caplog):
    with pytest.raises(StoreUnavailable, match=remedy) as refused:
        factory.open_store(factory.located(wrong.format(server.folder)))
    assert "hunter2" not in str(refused.value) + refused.value.message + caplog.text
    assert not server.sql("SELECT 1 FROM pg_tables WHERE schemaname = 'public'")


def test_a_database_that_is_somebody_elses_is_refused(url, tmp_path):
    with closing(factory.open_store(url)) as store:
        store.write(lambda: facts.opened("aa"))
        with pytest.raises(witness.StoreRefused, match="a separate database"):  # both had found it empty
            store.write(lambda: facts.opened("bb", take_over=False))
    with pytest.raises(witness.StoreRefused, match=r"belongs to another cluster.*a separate database"):
        witness.check(tmp_path, "bb", url)
    shop = stores.location(tmp_path / "shop", "postgresql", "template0")
    stores.sql(shop, "CREATE TABLE orders (id int)")
    with pytest.raises(witness.StoreRefused, match="not a nova0 database"):
        witness.check(tmp_path, "bb", shop)
