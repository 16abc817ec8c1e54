"""Keyset pagination: a page begins after the sort keys of the row before it, so its cost is its own length."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any

import peewee

from nova0.controller.db.store import commits_first
from nova0.controller.errors import ApiError

TRUE, FALSE = peewee.SQL("(1 = 1)"), peewee.SQL("(1 = 0)")
Position = Sequence[Any]  # a row's values of the sort keys
GROWTH = 8  # A search for rows that pass a filter in Python reads this many times as many rows in each round.
MAX_SELECTIVE_ROWS = 500


def all_of(conditions: Iterable[Any]) -> Any:
    """AND without nesting, whose depth SQLite bounds."""
    return peewee.NodeList(list(conditions) or [TRUE], " AND ", parens=True)


def any_of(conditions: Iterable[Any]) -> Any:
    return peewee.NodeList(list(conditions) or [FALSE], " OR ", parens=True)


def selective(key: Any, condition: Any) -> Any | None:
    """Return `condition` in a form that starts from its own index, or None if it matches many rows.

    SQLite otherwise reads a whole table in page order. `key` is a unique column. This needs a transaction.
    """
    matching = key.model.select(key).where(condition)
    return None if matching.select(TRUE).offset(MAX_SELECTIVE_ROWS).limit(1).scalar() else key.in_(matching)


class Order:
    """By `keys`, [(column or expression, "asc" | "desc")], the first the strongest; the column `unique` decides between
    equals. NULL is less than everything. Methods that read run in a closure of the store."""

    def __init__(self, keys: Iterable[tuple[Any, str]], unique: Any) -> None:
        self._unique = unique
        once: dict[int, tuple[Any, str]] = {}
        way = "asc"
        for key, way in keys:
            once.setdefault(id(key), (key, way))
        once.setdefault(id(unique), (unique, way))
        self._keys = list(once.values())
        self.columns = [key for key, _ in self._keys]

    def reversed(self) -> Order:
        return Order([(key, "asc" if way == "desc" else "desc") for key, way in self._keys], self._unique)

    def position(self, among: Any, marker: Any, *, missing: int = 400) -> Position | None:
        """Of the row of the select `among` whose `unique` is `marker`; None for no marker. ApiError `missing`."""
        if marker in (None, ""):
            return None
        found: Position | None = among.select(*self.columns).where(self._unique == marker).tuples().first()
        if found is None:
            raise ApiError(missing, f"marker [{marker}] not found", kind="InvalidMarker")
        return found

    def position_of(self, row: Any) -> Position:
        """Return the position of a row that was read. The sort keys must be columns."""
        return [getattr(row, key.name) for key in self.columns]

    def after(self, selected: Any, position: Position | None) -> Any:
        """The select in this order, from behind `position` on."""
        if position is not None:
            selected = selected.where(self._behind(position))
        return selected.order_by(*(_ordering(key, way) for key, way in self._keys))

    def page(
        self, selected: Any, marker: Any, limit: int, *, offset: int = 0, missing: int = 400
    ) -> tuple[list[Any], bool]:
        """Return up to `limit` rows after the marker and `offset` more, and whether more remain.

        An unknown marker raises ApiError with the status `missing`.
        """
        following = self.after(selected, self.position(selected, marker, missing=missing))
        rows = list(following.limit(limit + 1).offset(offset or None))
        return rows[:limit], len(rows) > limit

    def piece(
        self, selected: Any, position: Position | None, most: int, rows_of: Callable[[Any], Iterable[Any]] = iter
    ) -> tuple[list[Any], Position | None]:
        """Up to `most` rows, and where another transaction goes on: None where none remain. The select
        gives the columns that are sorted by; `rows_of` runs it."""
        rows = []
        for row in rows_of(self.after(selected, position).limit(most + 1)):
            commits_first()
            rows.append(row)
        if len(rows) <= most or not most:
            return rows[:most], None
        last = rows[most - 1]
        if all(isinstance(key, peewee.Field) for key in self.columns):
            return rows[:most], self.position_of(last)
        return rows[:most], self.position(self._unique.model, getattr(last, self._unique.name))

    def scan(
        self, selected: Any, position: Position | None, size: int, rows_of: Callable[[Any], Iterable[Any]] = iter
    ) -> Iterator[Any]:
        """Yield the rows after `position`, for a caller that filters them and stops when its page is full.

        The first statement reads `size` rows, and each later one reads more. `rows_of` runs a statement. The sort keys
        must be columns that it returns.
        """
        while True:
            rows = list(rows_of(self.after(selected, position).limit(size)))
            yield from rows
            if len(rows) < size:
                return
            position, size = self.position_of(rows[-1]), size * GROWTH

    def _behind(self, position: Position) -> Any:
        if len({way for _, way in self._keys}) == 1 and not any(map(_nullable, self.columns)):
            row, marked = peewee.Tuple(*self.columns), peewee.Tuple(*position)  # as an index can answer it
            return row > marked if self._keys[0][1] == "asc" else row < marked
        cases: list[Any] = []
        equal: list[Any] = []
        for (key, way), value in zip(self._keys, position, strict=True):
            if value is not None:
                cases.append(all_of([*equal, key > value if way == "asc" else (key < value) | key.is_null()]))
            elif way == "asc":
                cases.append(all_of([*equal, key.is_null(False)]))
            equal.append(key.is_null() if value is None else key == value)
        first, way = self._keys[0]
        if _nullable(first):
            return any_of(cases)
        bound = first >= position[0] if way == "asc" else first <= position[0]  # An index can start at this bound.
        return bound & any_of(cases)


def _nullable(key: Any) -> bool:
    return not isinstance(key, peewee.Field) or bool(key.null)


def _ordering(key: Any, way: str) -> Any:
    nulls = ("FIRST" if way == "asc" else "LAST") if _nullable(key) else None
    return peewee.Ordering(key, way.upper(), nulls=nulls)
