"""Numbered steps of the schema, run forward on start; each is one SQL file for both databases, never edited once
released. Statements end with `;` and a new line.

They are written with SQLite's types, which `dialects` translates. A statement that begins with the line
`-- only on sqlite` (or `postgresql`) is for that one alone: SQLite changes a column by rebuilding its table, and no
PostgreSQL ever held rows of a schema before 16.
"""

from __future__ import annotations

import logging
from pathlib import Path

from nova0.controller.db import migrations
from nova0.controller.db.migrations import dialects
from nova0.controller.db.sql.connection import Connection

log = logging.getLogger(__name__)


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
        for number, path in steps:
            for statement in dialects.statements(path.read_text(), connection.dialect):
                connection.execute_sql(statement)
            connection.set_schema_version(number)
        if steps and not is_new:  # Statistics of an empty table mislead the planner more than none.
            connection.update_statistics()
    for _, path in () if is_new else steps:
        log.info("the database schema was upgraded: %s", path.stem)
