"""Fails a transaction that writes a table of the event stream without publishing the change."""

from __future__ import annotations

import re
import sys
from functools import lru_cache

from nova0.controller.db.base_table import Table

_WRITE = re.compile(r'(?:INTO|UPDATE(?: OR [A-Z]+)?|DELETE FROM)\s+"?([a-z_]+)')
_PLUMBING = ("peewee", "nova0.controller.db.sql.connection", "tests.foreign_writes", __name__)


@lru_cache(4096)
def _publishing_tables(sql: str) -> list[type[Table]]:
    names = _WRITE.findall(sql)
    return [table for table in Table.__subclasses__() if table.publishes and table._meta.table_name in names]


def forbid(store) -> None:
    """Require nova0 to use each such table's `write`, with or without listeners. SQL that tests send is exempt."""
    connection = store._connections[0]

    def execute_sql(sql, params=None):
        for table in _publishing_tables(sql):
            frame = sys._getframe()
            while frame.f_globals["__name__"] in _PLUMBING:
                frame = frame.f_back
            published = frame.f_code is Table.write.__code__ and frame.f_locals["cls"] is table
            if not published and frame.f_globals["__name__"].startswith(("nova0.", "agents.")):
                raise AssertionError(f"Use {table.__name__}.write to publish this change: {sql}")
        return type(connection).execute_sql(connection, sql, params)

    connection.execute_sql = execute_sql
