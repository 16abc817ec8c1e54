"""A project as an EC2 account, for the duration of one transaction."""

from __future__ import annotations

import hashlib
import secrets
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Generic, TypeVar

from nova0.controller.auth.aws_policy.requester import account_id
from nova0.controller.caller import Caller
from nova0.controller.db.base_table import Table, placeholders
from nova0.controller.ec2.tables import RecordRow
from nova0.controller.errors import AwsError

R = TypeVar("R")
T = TypeVar("T", bound=Table)
Item = dict[str, Any]  # A structure of the EC2 model, with the member names that boto3 uses.
BATCH = 500


@dataclass(frozen=True, eq=False)
class Kind(Generic[R]):
    """A type of resource. `load` returns a project's rows by EC2 ID, and `load_one` is an optional shortcut."""

    prefix: str
    name: str
    not_found: str
    load: Callable[[Account], dict[str, R]]
    load_one: Callable[[Account, str], R | None] | None = None

    def id_of(self, uuid: str) -> str:
        """Return the EC2 ID of a resource that has a random UUID."""
        return f"{self.prefix}-{uuid.replace('-', '')[:17]}"

    def missing(self, id: str) -> AwsError:
        return AwsError(self.not_found, f"The {self.name} ID '{id}' does not exist")


class Account:
    """Finds the project's resources by EC2 ID, and caches them until `refresh`."""

    def __init__(self, caller: Caller, region: str) -> None:
        self.caller, self.region, self.project_id = caller, region, caller.project_id
        self.id = account_id(self.project_id)
        self.after_commit: list[Callable[[Caller], object]] = []  # These calls get a caller outside the transaction.
        self._rows: dict[Kind[Any], dict[str, Any]] = {}
        self._records: dict[str, RecordRow] = {}

    def refresh(self) -> None:
        self._rows.clear()

    def all(self, kind: Kind[R]) -> dict[str, R]:
        if kind not in self._rows:
            self._rows[kind] = kind.load(self)
        return self._rows[kind]

    def find(self, kind: Kind[R], id: str) -> R | None:
        return kind.load_one(self, id) if kind.load_one else self.all(kind).get(id)

    def get(self, kind: Kind[R], id: str) -> R:
        if (row := self.find(kind, id)) is None:
            raise kind.missing(id)
        return row

    def select(self, kind: Kind[R], ids: Sequence[str]) -> dict[str, R]:
        """Return the named resources, or all of this kind if `ids` is empty, and load their records."""
        found = {id: self.get(kind, id) for id in ids} if ids else self.all(kind)
        self.preload(found)
        return found

    def preload(self, ids: Iterable[str]) -> None:
        """Read the records of many resources together."""
        wanted = [id for id in ids if id not in self._records]
        stored = {row.id: row for row in rows_in(RecordRow, "id", wanted, "project_id = ?", self.project_id)}
        self._records |= {id: stored.get(id, _EMPTY) for id in wanted}

    def record(self, id: str) -> RecordRow:
        """Return the record of a resource, which is empty if none was saved. Change it only through `save`."""
        if id not in self._records:
            self.preload([id])
        return self._records[id]

    def records(self, prefix: str) -> dict[str, RecordRow]:
        rows = RecordRow.where("project_id = ? AND kind = ? ORDER BY created_at, id", self.project_id, prefix)
        self._records |= (found := {row.id: row for row in rows})
        return found

    def save(self, id: str, *, tags: dict[str, str] | None = None, **data: Any) -> RecordRow:
        """Create or update a record. `data` is merged into the current data, and `tags` replaces the tags."""
        row = self.record(id)
        columns = {"data": row.data | data, "tags": row.tags if tags is None else tags}
        if row is _EMPTY:
            row = RecordRow.create(project_id=self.project_id, id=id, kind=id.partition("-")[0], **columns)
        else:
            RecordRow.change({"project_id": self.project_id, "id": id}, **columns)
            row.__data__.update(columns)
        self._records[id] = row
        self._rows = {kind: rows for kind, rows in self._rows.items() if kind.prefix != row.kind}
        return row

    def forget(self, *ids: str) -> None:
        RecordRow.delete().where(RecordRow.project_id == self.project_id, RecordRow.id.in_(ids)).execute()
        self._records |= dict.fromkeys(ids, _EMPTY)
        self.refresh()


_EMPTY = RecordRow()


def rows_in(table: type[T], column: str, values: Iterable[Any], condition: str = "TRUE", *more: Any) -> Iterator[T]:
    """Yield the rows that meet a condition and have one of these values in a column."""
    wanted = list(values)
    for start in range(0, len(wanted), BATCH):
        some = wanted[start : start + BATCH]
        yield from table.where(f"{column} IN {placeholders(len(some))} AND {condition}", *some, *more)


def random_id(prefix: str) -> str:
    return f"{prefix}-{secrets.token_hex(9)[:17]}"


def derived_id(prefix: str, *parts: object) -> str:
    """Return an ID that is always the same for these values."""
    return f"{prefix}-{hashlib.sha256(repr(parts).encode()).hexdigest()[:17]}"


def invalid(message: str) -> AwsError:
    return AwsError("InvalidParameterValue", message)


def missing(parameter: str) -> AwsError:
    return AwsError("MissingParameter", f"The request must contain the parameter {parameter}")


def bad_combination(message: str) -> AwsError:
    return AwsError("InvalidParameterCombination", message)


def unsupported(feature: str) -> AwsError:
    return AwsError("UnsupportedOperation", f"nova0 does not support {feature}.")


def in_use(id: str) -> AwsError:
    return AwsError("DependencyViolation", f"The resource '{id}' has dependencies and cannot be deleted.")
