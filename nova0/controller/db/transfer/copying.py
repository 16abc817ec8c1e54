"""Copying a store between databases of either kind, from one snapshot of it, and comparing every row afterwards.

A copy makes the target equal to the source, whatever it holds already. So one that was interrupted goes on where it
was, also when the source has changed meanwhile. Until its last commit the target bears the fact UNFINISHED_COPY, and no
controller takes it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from itertools import zip_longest
from typing import Any

import peewee

from nova0.controller.db import witness
from nova0.controller.db.base_table import declared, placeholders
from nova0.controller.db.migrations import runner
from nova0.controller.db.operation_tables import FactRow
from nova0.controller.db.sql.connection import Connection
from nova0.controller.db.witness import UNFINISHED_COPY, Found, StoreRefused
from nova0.system.crashpoints import crash_point

PIECE = 500  # rows in one statement
Progress = Callable[[str, str], None]  # (stage, how far it is)
Row = tuple[Any, ...]


@dataclass(frozen=True)
class Copied:
    """`rows` were compared, of which this run had `written` so many."""

    store: Found
    rows: int
    written: int


def copy(source: Connection, target: Connection, progress: Progress) -> Copied:
    """Into an empty database, or its own unfinished copy. Raises StoreRefused, StoreTooNew, StoreUnavailable."""
    with source.snapshot():
        found = present(source)
        with target.snapshot():
            there = witness.found_in(target)
        if there is not None and there.copy_of != found.store_id:
            what = "an unfinished copy of another database" if there.copy_of else "a nova0 database"
            raise StoreRefused(
                f"{target.shown} already contains {what}: nothing was changed; specify an empty database"
            )
        runner.run(target)
        with target.alone():
            FactRow.put(name=UNFINISHED_COPY, value=found.store_id)
        written = 0
        for table in _tables():
            for changed in table.missing_in(source, of=target):  # first: they may hold another row's unique value
                with target.alone():
                    table.delete(target, changed)
            for missing in table.missing_in(target, of=source):
                with target.alone():
                    table.insert(target, missing)
                written += len(missing)
                progress("copy", f"{table.name}, {written} rows")
                crash_point(f"copy.{table.name}")
        with target.alone():
            return Copied(found, _finish(source, target, progress), written)


def replace(source: Connection, target: Connection, progress: Progress) -> Copied:
    """In place of whatever store the target holds, in one transaction. Raises as `copy`."""
    with source.snapshot():
        found = present(source)
        runner.run(target)
        with target.alone():
            for table in _tables():
                progress("copy", table.name)
                target.execute_sql(f'DELETE FROM "{table.name}"')  # noqa: S608 - our own names, here and below
                for rows in table.pieces(source):
                    table.insert(target, rows)
            count = _finish(source, target, progress)
    return Copied(found, count, count)


def present(source: Connection) -> Found:
    """In a transaction: what a whole store of this nova0's schema says of itself. Raises StoreRefused, StoreTooNew."""
    found = witness.found_in(source)
    if found is None or not found.store_id or found.copy_of:
        raise StoreRefused(f"{source.shown} is not a complete nova0 database: specify one that a controller has used")
    if runner.pending(source):
        raise StoreRefused(f"{source.shown} has an older schema: run `nova0 up` to upgrade it, then retry")
    return found


def _finish(source: Connection, target: Connection, progress: Progress) -> int:
    count = 0
    for table in _tables():
        progress("check", table.name)
        for ours, theirs in zip_longest(table.pieces(source), table.pieces(target), fillvalue=list[Row]()):
            if ours != theirs and (differing := _without_nul(ours) ^ _without_nul(theirs)):
                key = min(map(table.key, differing))
                raise StoreRefused(
                    f"row {', '.join(map(str, key))} of table {table.name} differs between {target.shown} and "
                    f"{source.shown}: change or delete it, then retry"
                )
            count += len(ours)
    target.set_commit_mark(source.commit_mark())
    target.execute_sql("DELETE FROM fact WHERE name = ?", (UNFINISHED_COPY,))
    return count


def _without_nul(rows: list[Row]) -> set[Row]:
    """As PostgreSQL keeps them. Earlier versions took NUL in a description: no tenant shall block a move by it."""
    return {tuple(one.replace("\0", "\ufffd") if isinstance(one, str) else one for one in row) for row in rows}


def _tables() -> list[_Table]:
    """By name, so a port comes before its bindings. Join tables are filled by their triggers."""
    return sorted((_Table(model) for model in declared()), key=lambda table: table.name)


class _Table:
    """Rows as the database has them: what nova0 cannot decode is copied, too. The primary key comes first."""

    def __init__(self, model: Any) -> None:
        self.name: str = model._meta.table_name
        keys = [field.name for field in model._meta.get_primary_keys()]
        fields = [model._meta.fields[name] for name in dict.fromkeys([*keys, *model._meta.sorted_field_names])]
        self._width = len(keys)
        self._keys = ", ".join(f'"{field.column_name}"' for field in fields[: self._width])
        self._columns = ", ".join(f'"{field.column_name}"' for field in fields)
        self._truths = [isinstance(field, peewee.BooleanField) for field in fields]
        ours = f"name NOT IN ('commit_mark', '{UNFINISHED_COPY}')" if model is FactRow else "1 = 1"
        self._select = f'SELECT {self._columns} FROM "{self.name}" WHERE {ours}'  # noqa: S608

    def key(self, row: Row) -> Row:
        return row[: self._width]

    def pieces(self, connection: Connection) -> Iterator[list[Row]]:
        behind, last = "", Row()
        while rows := connection.rows(f"{self._select} {behind} ORDER BY {self._keys} LIMIT {PIECE}", last):
            yield rows
            behind, last = f"AND {self._key_is('>')}", self.key(rows[-1])

    def missing_in(self, other: Connection, *, of: Connection) -> Iterator[list[Row]]:
        """Rows of the one that the other lacks, or has otherwise."""
        between = f"{self._select} AND {self._key_is('>=')} AND {self._key_is('<=')}"
        for rows in self.pieces(of):
            there = set(other.rows(between, (*self.key(rows[0]), *self.key(rows[-1]))))
            if missing := [row for row in rows if row not in there]:
                yield missing

    def insert(self, connection: Connection, rows: list[Row]) -> None:
        places = ", ".join([placeholders(len(self._truths))] * len(rows))
        values = [
            bool(value) if is_truth and value is not None else value
            for row in rows
            for value, is_truth in zip(row, self._truths, strict=True)
        ]
        connection.execute_sql(f'INSERT INTO "{self.name}" ({self._columns}) VALUES {places}', values)  # noqa: S608

    def delete(self, connection: Connection, rows: list[Row]) -> None:
        for row in rows:
            connection.execute_sql(f'DELETE FROM "{self.name}" WHERE {self._key_is("=")}', self.key(row))  # noqa: S608

    def _key_is(self, comparison: str) -> str:
        return f"({self._keys}) {comparison} {placeholders(self._width)}"
