"""How a table describes the changes that its write methods publish to the event stream."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass

from nova0.controller.db.changes.batch import ADMINS, EVERYONE, Kind, change
from nova0.controller.db.sql.connection import Result
from nova0.controller.db.store import Topic, notify

TO_EVERYONE, TO_ADMINS = f"'{EVERYONE}'", f"'{ADMINS}'"


@dataclass(frozen=True)
class Publication:
    """The change that is published for each written row.

    `audience` and `id` are SQL expressions that the write returns, so publishing needs no additional statement.
    A NULL audience publishes nothing. A NULL id stands for all resources of the kind.
    """

    kind: Kind
    audience: str = "project_id"
    id: str = "NULL"
    ignored_columns: tuple[str, ...] = ()  # An update of only these columns is not published.
    visibility_column: str | None = None  # An update of this column may hide the row, so it is published to everyone.
    on_delete: bool = True  # False if rows are deleted only by history retention.

    def applies(self, updated: Collection[str], deleting: bool) -> bool:
        if deleting:
            return self.on_delete
        return not updated or any(name not in self.ignored_columns for name in updated)

    def returned_columns(self, updated: Collection[str]) -> str:
        return f"{TO_EVERYONE if self.visibility_column in updated else self.audience}, {self.id}"


def of_server(uuid: str, *, on_delete: bool = True) -> Publication:
    """Describe a change of the server whose UUID the SQL expression gives, if that server exists."""
    found = f"FROM instance AS server WHERE server.uuid = {uuid}"
    return Publication(
        "servers", f"(SELECT server.project_id {found})", f"(SELECT server.uuid {found})", on_delete=on_delete
    )


def everyone_if(condition: str, otherwise: str = "project_id") -> str:
    """Build the audience of a resource that is public under an SQL condition."""
    return f"CASE WHEN {condition} THEN {TO_EVERYONE} ELSE {otherwise} END"


def publish(kind: Kind, audience: str, id: str = "") -> None:
    """Publish a change if the current write transaction commits."""
    notify(Topic.CHANGES, change(kind, audience, id))


def publish_rows(publications: Sequence[Publication], result: Result) -> Result:
    """Publish rows that end with the publications' `returned_columns`, and return the result without those columns."""
    rows = result.fetchall()
    width = 2 * len(publications)
    for found in {tuple(row[-width:]) for row in rows}:
        for publication, audience, id in zip(publications, found[::2], found[1::2], strict=True):
            if audience is not None:
                publish(publication.kind, audience, id or "")
    remaining = result.description[:-width]
    return Result([row[:-width] for row in rows] if remaining else [], remaining or None, len(rows), result.lastrowid)
