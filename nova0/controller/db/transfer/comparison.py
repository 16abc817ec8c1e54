"""Compares the database of the current transaction with the later one that a restore replaces."""

from __future__ import annotations

from typing import Any, TypeVar

from nova0.controller.db.base_table import Table
from nova0.controller.db.sql.connection import Connection

T = TypeVar("T", bound=Table)


class Comparison:
    def __init__(self, replaced: Connection) -> None:
        self._replaced = replaced

    def later(self, table: type[T], condition: str = "TRUE", *values: Any) -> list[T]:
        """Return the matching rows of the replaced database."""
        with self._replaced.bound():
            return table.where(condition, *values)

    def pairs(self, table: type[T], *key: str) -> list[tuple[T, T | None]]:
        """Return each restored row with the row that has the same key in the replaced database."""
        later = {tuple(getattr(row, name) for name in key): row for row in self.later(table)}
        return [(row, later.get(tuple(getattr(row, name) for name in key))) for row in table.where("TRUE")]
