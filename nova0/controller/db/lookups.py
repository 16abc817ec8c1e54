"""Reuses look-ups in rarely changed tables between the write transactions of an SQLite store. See DESIGN.md."""

from __future__ import annotations

import functools
from collections.abc import Callable, Hashable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, TypeVar, cast

from nova0.controller.db.sql.connection import Connection

F = TypeVar("F", bound=Callable[..., Any])
MAX_RESULTS = 512
WATCHED_RECORDS = ("dopt", "sg", "subnet", "vpc")
# A cached look-up may read only these tables, and only the rows that meet the condition.
WATCHED_TABLES = {
    **dict.fromkeys(("cell", "flavor", "flavor_projects", "image", "image_member"), "TRUE"),
    **dict.fromkeys(("network", "rbac_policy", "router", "security_group", "subnet"), "TRUE"),
    **dict.fromkeys(("quota", "unified_limit", "user_quota"), "TRUE"),
    "ec2_record": f"{{row}}.kind IN {WATCHED_RECORDS}",
}
IGNORED_COLUMNS = {"network": ("revision", "updated_at")}  # They change with each port, so a look-up must not use them.

_MISSING = object()
_active: ContextVar[LookupCache | None] = ContextVar("lookups", default=None)


def cached_lookup(function: F) -> F:
    """Let write transactions reuse the function's result until a row in WATCHED_TABLES changes.

    The result may depend only on those tables and on the arguments, and callers must not modify it. An argument is
    hashable, a list of hashable values, or has a `lookup_key`. Exceptions are not cached.
    """

    @functools.wraps(function)
    def lookup(*args: Any, **kwargs: Hashable) -> Any:
        if (cache := _active.get()) is None:
            return function(*args, **kwargs)
        values = [tuple(one) if type(one) is list else getattr(one, "lookup_key", one) for one in args]
        return cache.get((function, *values, *kwargs.items()), function, args, kwargs)

    return cast(F, lookup)


class LookupCache:
    """Holds the results for one writing connection. Use it only on that connection's thread."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection
        self._results: dict[Hashable, Any] = {}
        self._data_version: int | None = None
        self._is_checked = False  # This transaction has checked for the commits of other connections.
        self._is_suspended = False  # This transaction has changed a watched row, and may still be rolled back.

    def watch(self) -> None:
        """Create the temporary triggers that report this connection's changes. Call it after the migrations."""
        connection = self._connection
        connection.connection().create_function("invalidate_lookups", 0, self.invalidate)
        for table, condition in WATCHED_TABLES.items():
            names = [row[1] for row in connection.rows(f"PRAGMA table_info({table})")]
            columns = ", ".join(f'"{name}"' for name in names if name not in IGNORED_COLUMNS.get(table, ()))
            for event, row in (("INSERT", "NEW"), (f"UPDATE OF {columns}", "OLD"), ("DELETE", "OLD")) if names else ():
                connection.execute_sql(
                    f"CREATE TEMP TRIGGER lookups_{table}_{event.split()[0]} AFTER {event} ON main.{table} "
                    f"WHEN {condition.format(row=row)} BEGIN SELECT invalidate_lookups(); END"
                )

    @contextmanager
    def transaction(self) -> Iterator[None]:
        """Enable the cache for a transaction that already holds the write lock."""
        self._is_checked = self._is_suspended = False
        before = _active.set(self)
        try:
            yield
        finally:
            _active.reset(before)

    def invalidate(self) -> None:
        """Discard all results, and keep no new ones for the rest of the current transaction."""
        self._results.clear()
        self._is_suspended = True

    def get(self, key: Hashable, function: Callable[..., Any], args: tuple[Any, ...], kwargs: dict[str, Any]) -> Any:
        """Return the stored result for `key`, or call the function."""
        if not self._is_checked:
            [(version,)] = self._connection.rows("PRAGMA data_version")
            if version != self._data_version:
                self._results.clear()
            self._data_version, self._is_checked = version, True
        if (result := self._results.get(key, _MISSING)) is not _MISSING:
            return result
        result = function(*args, **kwargs)
        if not self._is_suspended:
            if len(self._results) >= MAX_RESULTS:
                del self._results[next(iter(self._results))]
            self._results[key] = result
        return result
