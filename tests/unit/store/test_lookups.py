"""A cached look-up is reused between write transactions, but never after a change that could affect it."""

import sqlite3
from contextlib import closing
from dataclasses import replace

import gevent
import pytest

from nova0.controller.context import RequestContext
from nova0.controller.db import lookups
from nova0.controller.db.backends import factory
from nova0.controller.db.compute_tables import QuotaRow
from nova0.controller.db.network_tables import NetworkRow
from nova0.controller.db.operation_tables import FactRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.ec2.tables import RecordRow
from nova0.controller.network import allocation, revision
from nova0.controller.testing.saved_state import SavedState
from tests import stores

pytestmark = [pytest.mark.once, pytest.mark.quick]


@pytest.fixture
def store(tmp_path):
    stores.create(tmp_path / "store.sqlite")
    with closing(factory.open_store(tmp_path / "store.sqlite")) as made:
        yield made


@lookups.cached_lookup
def limits(project_id="p"):
    return [row.hard_limit for row in QuotaRow.where("project_id = ?", project_id)]


def add_limit(value):
    QuotaRow.create(project_id="p", resource="cores", hard_limit=value)


def survives(store, change):
    """Return whether a cached result is still used after a transaction."""
    before = store.write(limits)
    store.write(change)
    return store.write(limits) is before


def test_only_write_transactions_share_results(store):
    assert survives(store, lambda: FactRow.put(name="unrelated", value=1))
    assert store.read(limits) is not store.write(limits)


def test_a_change_is_visible_in_its_own_transaction_and_in_later_ones(store):
    changes = [
        (lambda: add_limit(1), [1]),
        (lambda: QuotaRow.change({"project_id": "p"}, hard_limit=2), [2]),
        (lambda: DATABASE.execute_sql("DELETE FROM quota"), []),
    ]
    for change, expected in changes:
        assert store.write(lambda change=change: (limits(), change(), limits())[-1]) == expected
        assert store.write(limits) == expected


def test_every_watched_table_has_its_triggers(store):
    query = "SELECT tbl_name, count(*) FROM sqlite_temp_master GROUP BY tbl_name"
    assert dict(store.write(lambda: DATABASE.rows(query))) == dict.fromkeys(lookups.WATCHED_TABLES, 3)


def test_the_commit_of_another_connection_is_visible(store):
    assert store.write(limits) == []
    stores.sql(store.path, "INSERT INTO quota (project_id, resource, hard_limit) VALUES ('p', 'cores', 7)")
    assert store.write(limits) == [7]


def test_a_result_is_not_kept_if_the_commit_fails(store, monkeypatch):
    connection = store._connections[0]
    execute_sql = connection.execute_sql

    def refuse_commit(sql, params=None):
        if sql == "COMMIT":
            raise sqlite3.OperationalError("disk I/O error")
        return execute_sql(sql, params)

    with monkeypatch.context() as patch, pytest.raises(sqlite3.OperationalError):
        patch.setattr(connection, "execute_sql", refuse_commit)
        store.write(lambda: (add_limit(1), limits()))
    assert store.write(limits) == []


def test_a_failed_closure_leaves_no_modified_result_to_the_next_one(store):
    def fail():
        limits().append("unsaved")
        raise KeyError

    failing, following = gevent.spawn(pytest.raises, KeyError, store.write, fail), gevent.spawn(store.write, limits)
    gevent.joinall([failing, following], raise_error=True)
    assert following.value == []


def test_the_rows_that_every_launch_writes_keep_the_results(store):
    network = store.write(lambda: allocation.network(project_id="p", name="n"))
    assert survives(store, lambda: revision.touch([network.id]))
    assert survives(store, lambda: RecordRow.create(project_id="p", id="i-1", kind="i"))
    assert not survives(store, lambda: NetworkRow.change({"id": network.id}, shared=True))
    assert not survives(store, lambda: RecordRow.create(project_id="p", id="subnet-1", kind="subnet"))
    assert not survives(store, lambda: RecordRow.change({"id": "subnet-1"}, data={"public_ips": True}))


def test_callers_share_a_result_only_with_the_same_user_project_and_roles(store):
    lookup = lookups.cached_lookup(lambda context: object())
    context = RequestContext(request_id="1", user_id="u", project_id="p", roles=frozenset({"member"}))
    others = [replace(context, user_id="v"), replace(context, project_id="q"), replace(context, roles=frozenset())]
    contexts = [context, replace(context, request_id="2"), *others]
    first, again, *rest = store.write(lambda: [lookup(one) for one in contexts])
    assert first is again
    assert len({first, *rest}) == 4


def test_the_oldest_result_is_dropped_at_the_limit(store):
    assert survives(store, lambda: [limits(str(number)) for number in range(lookups.MAX_RESULTS - 1)])
    assert not survives(store, lambda: limits("one more"))


def test_restoring_a_saved_state_discards_the_results(store, tmp_path):
    saved = SavedState(store, tmp_path)
    for _ in range(2):  # The second round shows that the triggers outlast a restore.
        store.write(lambda: add_limit(1))
        assert store.write(limits) == [1]
        saved.restore()
        assert store.write(limits) == []
