"""The budget of a request's reads on both databases, and the suite's check of a request's writes."""

import time
from contextlib import closing, suppress

import gevent
import pytest

from nova0 import log
from nova0.config import CONF
from nova0.controller.db import read_budget
from nova0.controller.db.backends import factory
from nova0.controller.db.read_budget import ReadTooCostly
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import check_budget
from tests import stores, writer_time

pytestmark = [pytest.mark.once, pytest.mark.postgresql]
BUDGET_S = 0.2
ENDLESS = "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT count(*) FROM n"


@pytest.fixture(params=["sqlite", "postgresql"])
def store(request, tmp_path):
    CONF.set_override("store_read_budget_s", BUDGET_S)
    CONF.set_override("store_connections", 2)  # All reads then share one connection, as on SQLite.
    stores.create(location := stores.location(tmp_path / "store.sqlite", request.param))
    with closing(factory.open_store(location)) as made:
        yield made
    CONF.clear_override("store_read_budget_s")
    CONF.clear_override("store_connections")


def as_request(project_id, transact, closure):
    """Return a greenlet whose value is the result of the transaction, or its error if the budget was spent."""

    def run():
        log.request.set({"project_id": project_id})
        try:
            with read_budget.limited():
                return transact(closure)
        except ReadTooCostly as error:
            return error

    return gevent.spawn(run)


def compute(seconds):
    end = time.thread_time() + seconds
    while time.thread_time() < end:
        pass


def one_statement():
    with suppress(Exception):  # A closure cannot turn the failure into a partial result.
        DATABASE.rows(ENDLESS)


def many_statements():
    while True:
        DATABASE.rows("SELECT 1")


def no_statement():
    while True:
        check_budget()


@pytest.mark.parametrize("costly", [one_statement, many_statements, no_statement])
def test_a_costly_read_fails_alone(store, costly):
    failed = as_request("a", store.read, costly)
    internal = gevent.spawn(store.read, lambda: DATABASE.rows("SELECT 2"))
    others = [as_request(project, store.read, lambda: DATABASE.dialect) for project in "ab"]
    assert failed.get().code == 503 and "store_read_budget_s" in failed.get().message
    assert internal.get() == [(2,)] and {one.get() for one in others} <= set(stores.KINDS)


def test_internal_work_has_no_budget(store):
    def long_read():
        compute(BUDGET_S * 1.1)
        return DATABASE.rows("SHOW statement_timeout" if DATABASE.dialect == "postgresql" else "SELECT '0'")

    before = as_request("a", store.read, lambda: None)
    assert gevent.spawn(store.read, long_read).get() == [("0",)] and before.get() is None


def test_other_projects_go_before_the_queue_of_a_project_with_slow_reads(store):
    order = []

    def slow():
        order.append("slow")
        compute(BUDGET_S * read_budget.SLOW_FRACTION * 1.1)

    reads = [as_request("a", store.read, slow) for _ in range(6)]
    reads.append(as_request("b", store.read, lambda: order.append("quick")))
    assert [one.get() for one in reads] == [None] * 7
    assert order.index("quick") == 1 and order.count("slow") == 6 * (len(order) // 7)


def test_the_suite_notices_a_request_that_holds_the_writer(store, monkeypatch):
    monkeypatch.setattr(writer_time, "MAX_CPU_S", 0.01)
    monkeypatch.setattr(writer_time, "slowness", lambda: 1)
    monkeypatch.setattr(writer_time, "IMPORT_ALLOWANCE_S", 0)
    store.write(lambda: compute(0.02))
    writer_time.check()
    as_request("a", store.write, lambda: compute(0.02)).get()
    with pytest.raises(AssertionError, match="hold the writer"):
        writer_time.check()
