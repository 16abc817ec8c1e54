"""Numbered steps of the schema, run forward on start; each is one SQL file for both databases, never edited once
released. Statements end with `;` and a new line.

They are written with SQLite's types, which `dialects` translates. A statement that begins with the line
`-- only on sqlite` (or `postgresql`) is for that one alone: SQLite changes a column by rebuilding its table, and no
PostgreSQL ever held rows of a schema before 16.

A new SQLite database skips the steps up to BASELINE, because SQLite parses the schema again for each added column.
`scripts/schema --baseline` prints the file that replaces them. A new step needs no new baseline.
"""

from __future__ import annotations

import logging
import sqlite3
from contextlib import closing
from pathlib import Path

from nova0.controller.db import migrations
from nova0.controller.db.migrations import dialects
from nova0.controller.db.sql.connection import Connection

log = logging.getLogger(__name__)
BASELINE, BASELINE_FILE = 72, Path(__file__).with_name("sqlite_baseline.sql")


class StoreTooNew(Exception):
    """The store was written by a later nova0."""


def numbered() -> list[tuple[int, Path]]:
    """(number, file) in order."""
    return sorted((int(path.name[:4]), path) for root in migrations.__path__ for path in Path(root).glob("[0-9]*.sql"))


def pending(connection: Connection) -> list[tuple[int, Path]]:
    """The steps that this store still lacks. Raises StoreTooNew."""
    reached, steps = connection.schema_version(), numbered()
    if reached > steps[-1][0]:
        raise StoreTooNew(
            f"the database {connection.shown} has schema {reached}, but this version of nova0 supports only up to "
            f"{steps[-1][0]}: install the newer nova0 again, or restore the backup made before the upgrade"
            + (" into an empty database" if connection.dialect == "postgresql" else "")
        )
    return [(number, path) for number, path in steps if number > reached]


def run(connection: Connection) -> None:
    """Bring the schema forward, all steps or none. Of processes that start together one does it."""
    with connection.snapshot():
        if not pending(connection):
            return
    with connection.alone():
        is_new, steps = not connection.schema_version(), pending(connection)
        if is_new and connection.dialect == "sqlite" and BASELINE in dict(steps):
            steps = [(BASELINE, BASELINE_FILE), *(step for step in steps if step[0] > BASELINE)]
        for number, path in steps:
            for statement in dialects.statements(path.read_text(), connection.dialect):
                connection.execute_sql(statement)
            connection.set_schema_version(number)
        if steps and not is_new:  # Statistics of an empty table mislead the planner more than none.
            connection.update_statistics()
    for _, path in () if is_new else steps:
        log.info("the database schema was upgraded: %s", path.stem)


def baseline_text() -> str:
    """Return the statements that give an empty SQLite database the result of the steps up to BASELINE."""
    with closing(sqlite3.connect(":memory:")) as database:
        for path in (path for number, path in numbered() if number <= BASELINE):
            for statement in dialects.statements(path.read_text(), "sqlite"):
                database.execute(statement)
        schema = [sql for (sql,) in database.execute("SELECT sql FROM sqlite_master WHERE sql NOT NULL ORDER BY rowid")]
        rows = [line for line in database.iterdump() if line.startswith("INSERT")]
    header = f"-- This is schema {BASELINE}, as printed by `scripts/schema --baseline`. Do not edit it."
    return "\n".join([header, *(f"{sql};" for sql in schema), *rows, ""])
