"""What all tables share: the database they live in, and columns of JSON, times and ids."""

from __future__ import annotations

import logging
import math
import re
import time
import uuid
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextvars import ContextVar
from functools import cache, lru_cache
from typing import Any, ClassVar, Protocol, Self, cast

import msgspec
import peewee

from nova0.controller.db.changes.publication import Publication, publish_rows
from nova0.controller.db.sql.connection import DATABASE, CurrentConnection, Result
from nova0.controller.db.store import changes_wanted
from nova0.controller.specs import registry
from nova0.system import plugins

LOG = logging.getLogger(__name__)
_NON_FINITE_FLOAT = re.compile(rb"\xcb[\x7f\xff][\xf0-\xff]")  # This starts a float 64 with all exponent bits set.
_STORED_AS_IS: dict[type, type] = {
    peewee.BooleanField: bool,
    peewee.CharField: str,
    peewee.FloatField: float,
    peewee.IntegerField: int,
    peewee.TextField: str,
}


class WriteWatcher(Protocol):
    """Receives the writes of the running transaction, for the activity log."""

    def before_delete(self) -> None:
        """Read what a DELETE is about to remove."""

    def wrote(self, table: type[Table], is_visible: bool) -> None:
        """Note that rows have changed. `is_visible` is false for an UPDATE that is not published."""

    def created(self, row: Table) -> None:
        """Note a row that `create` or `save` has inserted."""


write_watcher: ContextVar[WriteWatcher | None] = ContextVar("write_watcher", default=None)


class _TableDatabase(CurrentConnection):
    """Runs the writes that peewee builds, including `save` and `delete_instance`, through `Table.write`."""

    def execute(self, query: Any) -> Any:
        if not isinstance(query, peewee.Insert | peewee.Update | peewee.Delete):
            return DATABASE.execute(query)
        write: Any = query
        return write.model.write(
            *write.sql(),
            updated=[field.name for field in write._update] if isinstance(query, peewee.Update) else (),
            deleting=isinstance(query, peewee.Delete),
            returning=bool(write._returning),
        )


class Table(peewee.Model):
    """Root of all tables. Times are seconds since the epoch (UTC), as floats."""

    publishes: ClassVar[tuple[Publication, ...]] = ()

    class Meta:
        database = _TableDatabase()
        legacy_table_names = False

    @classmethod
    def write(
        cls,
        sql: str,
        values: Sequence[Any],
        *,
        updated: Collection[str] = (),
        deleting: bool = False,
        returning: bool = False,
    ) -> Result:
        """Run a statement that writes this table, and publish the changes in `publishes` after the commit.

        Handwritten SQL for a table that publishes must use this method. `updated` names the columns that an UPDATE
        sets. `returning` says that the statement ends with a RETURNING clause.
        """
        if (watcher := write_watcher.get()) and deleting:
            watcher.before_delete()
        publications = [one for one in cls.publishes if one.applies(updated, deleting)]
        if publications and changes_wanted():
            columns = ", ".join(one.returned_columns(updated) for one in publications)
            sql += (", " if returning else " RETURNING ") + columns
            result = publish_rows(publications, DATABASE.execute_sql(sql, values))
        else:
            result = cast(Result, DATABASE.execute_sql(sql, values))
        if watcher and result.rowcount:
            watcher.wrote(cls, bool(publications) or not updated)
        return result

    @classmethod
    def one(cls, column: str, value: Any) -> Self | None:
        """The row whose unique `column` has that value, whole; None where there is none. The statement is
        written out: building it from the model costs five times the look-up for a wide table."""
        found = cls.where(f'"{column}" = ?', value)
        return found[0] if found else None

    @classmethod
    def where(cls, condition: str, *values: Any, names: tuple[str, ...] = ()) -> list[Self]:
        """Rows by what follows WHERE in SQL, with `?` for each value: for what every request asks. `condition`
        is our own text, never a client's. They are whole, or have the fields in `names`."""
        columns, table, _, _ = _select(cls, names)
        found = DATABASE.rows(f"SELECT {columns} FROM {table} WHERE {condition}", values)  # noqa: S608
        return list(cls._rows(found, names)) if found else []

    @classmethod
    def rows_of(cls, selected: Any, names: tuple[str, ...] = ()) -> Iterator[Self]:
        """Of a select from this table alone: whole rows, or with these fields. For lists that are asked often: peewee
        takes longer to name the columns of a wide table, and to make its rows, than the database to find them."""
        return cls._rows(DATABASE.execute(selected.select(peewee.SQL(_select(cls, names)[0]))), names)

    @classmethod
    def _rows(cls, found: Iterable[Any], names: tuple[str, ...]) -> Iterator[Self]:
        _, _, names, converted = _select(cls, names)
        for values in found:
            data = dict(zip(names, values, strict=True))
            for name, convert in converted:
                if data[name] is not None:
                    data[name] = convert(data[name])
            row = cls.__new__(cls)
            row.__dict__ = {"__data__": data, "_dirty": set(), "__rel__": {}}  # all that peewee's __init__ does
            yield row

    @classmethod
    def create(cls, **columns: Any) -> Self:
        """Insert a row and return it, as peewee's own does. Written out for the same reason as `one`."""
        row = cls.__new__(cls)
        meta: Any = cls._meta  # type: ignore[attr-defined]
        constants, factories = _defaults(cls)
        values = constants | {name: make() for name, make in factories if name not in columns} | columns
        for name in values.keys() - meta.fields.keys():  # Peewee does not store unknown names either.
            del values[name]
        row.__dict__ = {"__data__": values, "_dirty": set(), "__rel__": {}}
        numbered = meta.auto_increment and values.get(meta.primary_key.name) is None
        if numbered:
            values.pop(meta.primary_key.name, None)
        returning = numbered and DATABASE.returning_clause
        written = _insert(cls, tuple(values)) + (f' RETURNING "{meta.primary_key.column_name}"' if returning else "")
        done = cls.write(written, _db_values(cls, values.items()), returning=returning)
        if numbered:
            values[meta.primary_key.name] = done.fetchone()[0] if returning else done.lastrowid
        if watcher := write_watcher.get():
            watcher.created(row)
        return row

    def save(self, force_insert: bool = False, only: Any = None) -> Any:
        result = super().save(force_insert, only)
        if force_insert and (watcher := write_watcher.get()):
            watcher.created(self)
        return result

    @classmethod
    def put(cls, **columns: Any) -> None:
        """Insert a row, in place of the one with its primary key if there is one."""
        meta = cls._meta  # type: ignore[attr-defined]
        cls.insert(**columns).on_conflict(
            conflict_target=meta.get_primary_keys(), preserve=meta.sorted_fields
        ).execute()

    @classmethod
    def change(cls, where: dict[str, Any], **columns: Any) -> int:
        """Set columns of the rows in which all of `where` are as given (None: NULL). How many there were.
        Written out for the same reason as `one`."""
        nulls = tuple(name for name, value in where.items() if value is None)
        known = {name: value for name, value in where.items() if value is not None}
        values = _db_values(cls, (*columns.items(), *known.items()))
        return cls.write(_update(cls, tuple(columns), tuple(known), nulls), values, updated=columns).rowcount

    @classmethod
    def known(cls, column: str, value: Any) -> Self:
        """As `one`, for a row that must be there. Raises the table's DoesNotExist."""
        found = cls.one(column, value)
        if found is None:
            raise cls.DoesNotExist(f"{cls.__name__}: no {column} {value}")  # type: ignore[attr-defined]
        return found


@cache
def _defaults(table: type[Table]) -> tuple[dict[str, Any], list[tuple[str, Callable[[], Any]]]]:
    """Return the constant default values of a table's fields, and the functions that create the other ones."""
    defaults = {field.name: value for field, value in table._meta.defaults.items()}  # type: ignore[attr-defined]
    constants = {name: value for name, value in defaults.items() if not callable(value)}
    return constants, [(name, value) for name, value in defaults.items() if callable(value)]


def _db_values(table: type[Table], columns: Iterable[tuple[str, Any]]) -> list[Any]:
    """Convert values for the database. Most already have their column's type, and skip peewee's conversion."""
    fields, plain = table._meta.fields, _plain_types(table)  # type: ignore[attr-defined]
    return [
        value if value is None or type(value) is plain[name] else fields[name].db_value(value)
        for name, value in columns
    ]


@cache
def _plain_types(table: type[Table]) -> dict[str, type | None]:
    fields = table._meta.fields  # type: ignore[attr-defined]
    return {name: _STORED_AS_IS.get(type(field)) for name, field in fields.items()}


@lru_cache(512)
def _select(
    table: type[Table], names: tuple[str, ...]
) -> tuple[str, str, tuple[str, ...], tuple[tuple[str, Any], ...]]:
    """Of those fields, or of all: their columns and the table in SQL, their names, and those whose values are not as
    SQLite gives them."""
    meta = table._meta  # type: ignore[attr-defined]
    fields = [meta.fields[name] for name in names] or meta.sorted_fields
    columns = ", ".join(f'"{field.column_name}"' for field in fields)
    other = [field for field in fields if isinstance(field, JsonField | peewee.BooleanField)]
    converted = tuple((field.name, field.python_value) for field in other if not isinstance(field, StructField))
    return columns, f'"{meta.table_name}"', tuple(field.name for field in fields), converted


@cache
def _insert(table: type[Table], names: tuple[str, ...]) -> str:
    meta = table._meta  # type: ignore[attr-defined]
    columns = ", ".join(f'"{meta.fields[name].column_name}"' for name in names)
    return f'INSERT INTO "{meta.table_name}" ({columns}) VALUES {placeholders(len(names))}'  # noqa: S608 - names of our own


@cache
def _update(table: type[Table], names: tuple[str, ...], known: tuple[str, ...], nulls: tuple[str, ...]) -> str:
    meta = table._meta  # type: ignore[attr-defined]

    def column(name: str) -> str:
        return f'"{meta.fields[name].column_name}"'

    changes = ", ".join(f"{column(name)} = ?" for name in names)
    where = [f"{column(name)} = ?" for name in known] + [f"{column(n)} IS NULL" for n in nulls]
    return f'UPDATE "{meta.table_name}" SET {changes} WHERE {" AND ".join(where)}'  # noqa: S608 - names of our own


class JsonField(peewee.TextField):
    """A plain value as JSON text. `of`: dict or list where it is always one; by the default where there is one."""

    def __init__(self, *args: Any, of: type | None = None, **options: Any) -> None:
        super().__init__(*args, **options)
        self._of = of or (self.default if isinstance(self.default, type) else object)

    def db_value(self, value: Any) -> str | None:
        """Raises ValueError for what would not be read as it was written: NaN and infinities, which JSON lacks."""
        if value is None:
            return None
        text = msgspec.json.encode(value)
        if b"null" in text and _may_be_non_finite(value) and not finite(value):
            raise ValueError(f"{self.name}: the value contains a number that is not finite")
        return text.decode()

    def python_value(self, value: str | None) -> Any:
        if value is None:
            return None
        try:
            found = msgspec.json.decode(value)
            if isinstance(found, self._of):
                return found
            raise TypeError(f"expected {self._of.__name__}, got {type(found).__name__}")
        except (msgspec.DecodeError, RecursionError, TypeError) as error:
            _log_once(f"column {self.model._meta.table_name}.{self.name}: {error}: {str(value)[:40]!r}")
            return Unreadable()


class _Decoding(peewee.FieldAccessor):  # type: ignore[misc]
    def __get__(self, row: Any, table: Any = None) -> Any:
        value = self.field if row is None else row.__data__.get(self.name)
        if isinstance(value, str):
            value = row.__data__[self.name] = self.field.decoded(value)
        return value


class StructField(JsonField):
    """A msgspec.Struct as JSON text. A row decodes it when it is first read, for most readers of rows want other
    columns: it raises msgspec.ValidationError there for what cannot be read. `tuples` and `dicts` give the text."""

    accessor_class = _Decoding

    def __init__(self, kind: type[msgspec.Struct], **options: Any) -> None:
        super().__init__(**options)
        self._decoder = msgspec.json.Decoder(kind)

    def db_value(self, value: Any) -> str | None:
        return value if isinstance(value, str) else super().db_value(value)

    def python_value(self, value: str | None) -> str | None:
        return value

    def decoded(self, text: str) -> msgspec.Struct:
        try:
            found: msgspec.Struct = self._decoder.decode(text)
            return found
        except (msgspec.DecodeError, RecursionError) as error:
            _log_once(f"column {self.model._meta.table_name}.{self.name}: {error}: {text[:40]!r}")
            raise msgspec.ValidationError(f"{self.name}: {error}") from error


class Unreadable(dict[str, Any]):
    """In place of a JSON value that cannot be read: empty, true, and what is made of it lacks its fields, so that
    the row it belongs to is refused and no other."""

    def __bool__(self) -> bool:
        return True


def _may_be_non_finite(value: Any) -> bool:
    """Search the value's MessagePack form, which is much faster than `finite`. Other data can match by chance."""
    try:
        return _NON_FINITE_FLOAT.search(msgspec.msgpack.encode(value)) is not None
    except OverflowError:  # MessagePack has no integers of more than 64 bits.
        return True


def finite(value: Any) -> bool:
    """Whether all numbers in a plain value are."""
    if isinstance(value, float):
        return math.isfinite(value)
    if isinstance(value, dict):
        return all(finite(one) for one in value.values())
    if isinstance(value, list | tuple | set | frozenset):
        return all(finite(one) for one in value)
    if isinstance(value, msgspec.Struct):
        return finite(msgspec.to_builtins(value))
    return True


@lru_cache(256)
def _log_once(what: str) -> None:
    LOG.error("database: %s: the value cannot be read; skipping its record", what)


def placeholders(count: int) -> str:
    """`(?, ?)` for so many values. For none `(NULL)`, which no row is IN, and none is NOT IN."""
    return f"({', '.join('?' * count) or 'NULL'})"


def new_id() -> str:
    return str(uuid.uuid4())


def now() -> float:
    return time.time()


def declared() -> list[type[Table]]:
    """Import and return the tables of all services. A plug-in can define one in the file of its routes."""
    for reference in (one for api in registry.apis().values() for mount in api.mounts for one in mount.routes):
        if hasattr(package := registry.resolve(reference), "__path__"):
            list(plugins.modules(package.__name__))
    for spec in registry.specs():
        for module in spec.tables:
            registry.resolve(module)
    return [table for table in Table.__subclasses__() if table.__module__.startswith("nova0.")]
