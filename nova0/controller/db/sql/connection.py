"""One connection to a store's database, and which one the statements of a thread go to."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any, ClassVar

import peewee

if TYPE_CHECKING:
    from nova0.controller.db.read_budget import ReadBudget


class Result:
    """What a statement gave, read to its end, with what peewee asks of a cursor. A real cursor that somebody still
    holds would keep an SQLite connection at its old snapshot."""

    __slots__ = ("_rows", "description", "lastrowid", "rowcount")

    def __init__(self, rows: list[Any], description: Any, rowcount: int, lastrowid: int | None = None) -> None:
        self._rows, self.description, self.rowcount, self.lastrowid = iter(rows), description, rowcount, lastrowid

    def __iter__(self) -> Iterator[Any]:
        return self._rows

    def fetchone(self) -> Any:
        return next(self._rows, None)

    def fetchall(self) -> list[Any]:
        return list(self._rows)

    def close(self) -> None:
        """Nothing is held."""


class Connection(peewee.Database, ABC):
    """Blocking, for one thread; it connects at its first statement. Values are marked `?` on both databases.

    `shown` names the store for people, without a password. `statements` counts the calls of `execute_sql`."""

    dialect: ClassVar[str]  # "sqlite" or "postgresql"
    string_agg: ClassVar[str]  # its name of that aggregate function
    shown: str
    statements = 0
    budget: ReadBudget | None = None  # It limits the read that is running.

    @abstractmethod
    def execute_sql(self, sql: str, params: Any = None) -> Any:
        """Run one statement and return its `Result`."""

    @abstractmethod
    def begin_reading(self) -> None:
        """A transaction in which every statement sees the store as it was at the first."""

    @abstractmethod
    def begin_alone(self) -> None:
        """A transaction beside which nobody else writes."""

    @abstractmethod
    def abandon(self) -> None:
        """Roll back what is open, if anything is. Raises nothing."""

    def update_statistics(self) -> None:
        """Refresh the query planner's statistics after a bulk change, if this database uses any."""

    @abstractmethod
    def table_names(self) -> set[str]: ...

    @abstractmethod
    def schema_version(self) -> int:
        """The number of the last migration; 0 before the first."""

    @abstractmethod
    def set_schema_version(self, number: int) -> None: ...

    @abstractmethod
    def commit_mark(self) -> int:
        """See `Store.commit_mark`."""

    @abstractmethod
    def set_commit_mark(self, mark: int) -> None:
        """After another store's rows were put in: the mark, and the ids of new rows, go on from theirs."""

    def skip_used_ids(self, table: str) -> None:
        """Make generated IDs continue after an ID that was inserted explicitly. SQLite does that by itself."""

    @abstractmethod
    def store_error(self, error: Any) -> Any:
        """What the database says of its own trouble as StoreUnavailable, with the remedy; other errors as they are."""

    def rows(self, sql: str, values: Sequence[Any] = ()) -> list[Any]:
        return list(self.execute_sql(sql, values))

    @contextmanager
    def bound(self) -> Iterator[None]:
        """While it holds, what this thread asks of tables goes here."""
        before = _current.set(self)
        try:
            yield
        finally:
            _current.reset(before)

    @contextmanager
    def snapshot(self) -> Iterator[None]:
        """Around reads of who has no `Store`. Raises StoreUnavailable."""
        with self._transaction(self.begin_reading):
            yield

    @contextmanager
    def alone(self) -> Iterator[None]:
        """Around writes of who has no `Store`; the commit mark stays. Raises StoreUnavailable."""
        with self._transaction(self.begin_alone):
            yield
            self.execute_sql("COMMIT")

    @contextmanager
    def _transaction(self, begin: Callable[[], None]) -> Iterator[None]:
        try:
            begin()
            with self.bound():
                yield
        except peewee.PeeweeException as error:
            raise self.store_error(error) from None
        finally:
            self.abandon()


class _Unbound(peewee.SqliteDatabase):
    def execute_sql(self, sql: str, params: Any = None) -> Any:
        raise RuntimeError(f"a statement outside a closure of the store: {sql[:80]}")


_UNBOUND = _Unbound(None, thread_safe=False)
_current: ContextVar[peewee.Database] = ContextVar("connection", default=_UNBOUND)


class CurrentConnection:
    def execute_sql(self, sql: str, params: Any = None) -> Any:
        """Run a statement. This method exists because it is called too often for the detour through `__getattr__`."""
        return _current.get().execute_sql(sql, params)

    def rows(self, sql: str, values: Sequence[Any] = ()) -> list[Any]:
        return list(_current.get().execute_sql(sql, values))

    def current(self) -> peewee.Database:
        """Return the connection itself."""
        return _current.get()

    def __getattr__(self, name: str) -> Any:
        return getattr(_current.get(), name)


DATABASE: Any = CurrentConnection()  # the connection of the closure that is running
