"""Tests query plans and planner statistics on a real PostgreSQL."""

from contextlib import closing

import pytest

from nova0.controller.db.backends.postgresql_connection import PostgresqlConnection
from nova0.controller.db.migrations import runner
from tests import stores

pytestmark = pytest.mark.once


@pytest.fixture
def connection(tmp_path):
    with closing(PostgresqlConnection(stores.location(tmp_path, "postgresql"), 60)) as opened:
        yield opened


def test_a_repeated_statement_is_prepared_but_keeps_no_plan(connection):
    connection.execute_sql("CREATE TABLE numbers (n INTEGER PRIMARY KEY)")
    for _ in range(30):
        assert connection.rows("SELECT n FROM numbers WHERE n = ?", (1,)) == []
    [(generic, custom)] = connection.rows(
        "SELECT generic_plans, custom_plans FROM pg_prepared_statements WHERE statement LIKE '%numbers%'"
    )
    assert generic == 0 and custom > 20


def test_a_prepared_statement_follows_a_new_column(connection):
    connection.execute_sql("CREATE TABLE numbers (n INTEGER); INSERT INTO numbers VALUES (1)")
    for _ in range(10):
        assert connection.rows("SELECT * FROM numbers WHERE n = ?", (1,)) == [(1,)]
    connection.execute_sql("ALTER TABLE numbers ADD m INTEGER")
    assert connection.rows("SELECT * FROM numbers WHERE n = ?", (1,)) == [(1, None)]


def test_an_upgrade_updates_the_statistics(connection, tmp_path, monkeypatch):
    runner.run(connection)
    steps, step = runner.numbered(), tmp_path / "9999_numbers.sql"
    step.write_text("CREATE TABLE numbers (n INTEGER);\nINSERT INTO numbers VALUES (1), (2), (3);\n")
    monkeypatch.setattr(runner, "numbered", lambda: [*steps, (9999, step)])
    runner.run(connection)
    assert connection.rows("SELECT reltuples FROM pg_class WHERE relname = 'numbers'") == [(3,)]
