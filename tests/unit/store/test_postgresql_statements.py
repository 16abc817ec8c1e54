"""Prepared statements, and statements that share a round trip, on a real PostgreSQL."""

from contextlib import closing

import peewee
import pytest

from nova0.controller.db.backends import postgresql_statements
from nova0.controller.db.backends.postgresql_connection import BEGIN_READING, PostgresqlConnection, sqlstate
from tests import stores

pytestmark = pytest.mark.once
PREPARED = "SELECT count(*) FROM pg_prepared_statements"


@pytest.fixture
def connection(tmp_path):
    with closing(PostgresqlConnection(stores.location(tmp_path, "postgresql"), 60)) as opened:
        opened.execute_sql("CREATE TABLE numbers (n INTEGER)")
        yield opened


def repeat(connection, sql, value=1):
    return [connection.rows(sql, (value,)) for _ in range(postgresql_statements.PREPARE_AFTER + 1)][-1]


def test_the_number_of_prepared_statements_is_limited(connection, monkeypatch):
    monkeypatch.setattr(postgresql_statements, "MAX_KNOWN", 4)
    for number in range(20):
        assert repeat(connection, f"SELECT ? + {number}") == [(1 + number,)]
        assert connection.rows(PREPARED)[0][0] <= 4


def test_old_plans_are_replaced(connection, monkeypatch):
    connection.execute_sql("SET plan_cache_mode = force_generic_plan")
    # The planner evaluates an immutable function once, so its result identifies the plan.
    connection.execute_sql(
        "CREATE FUNCTION planned() RETURNS text IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN random(); END'"
    )
    monkeypatch.setattr(postgresql_statements, "MAX_PLAN_AGE_S", 3600)
    first = repeat(connection, "SELECT planned(), ?")
    assert repeat(connection, "SELECT planned(), ?") == first
    monkeypatch.setattr(postgresql_statements, "MAX_PLAN_AGE_S", 0)
    assert repeat(connection, "SELECT planned(), ?") != first


@pytest.mark.parametrize("is_prepared", [False, True])
def test_a_statement_does_not_run_after_a_deferred_one_has_failed(connection, is_prepared):
    insert = "INSERT INTO numbers VALUES (?)"
    if is_prepared:
        repeat(connection, insert)
    connection.defer("BEGIN", "SELECT 1 / 0")
    with pytest.raises(peewee.PeeweeException) as failure:
        connection.execute_sql(insert, (2,))
    assert sqlstate(failure.value) == "22012"
    connection.abandon()
    assert connection.rows("SELECT n FROM numbers WHERE n = ?", (2,)) == []


def test_each_read_costs_one_round_trip_and_ends_its_transaction(connection):
    query, started = "SELECT now(), current_setting('transaction_isolation'), ?", set()
    repeat(connection, query)
    before = connection.statements
    for _ in range(3):
        connection.defer(BEGIN_READING)
        [(start, isolation, _)] = connection.rows(query, (1,))
        connection.end_reading()
        assert isolation == "repeatable read"
        started.add(start)
    assert len(started) == 3
    assert connection.statements - before == 3
