"""Finds the name and the project of the resource that a record is about. Call these functions in a transaction."""

from __future__ import annotations

import re
from collections.abc import Iterable
from functools import cache
from typing import NamedTuple

from nova0.controller.db.base_table import Table
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.specs import registry
from nova0.controller.specs.model import Owned

_WITHOUT_PROJECT = {name: name for name in ("user", "project", "domain", "role")} | {"group": "user_group"}
_ALIASES = {"zone": "dnszone", "snapshot": "volumesnapshot", "container": "secretcontainer"}


class Subject(NamedTuple):
    """`kind` is a singular noun, such as "server" or "security-group"."""

    kind: str = ""
    id: str = ""
    name: str = ""
    project_id: str = ""


def singular(noun: str) -> str:
    return re.sub(r"(?<![suo])(?<!dn)s\Z", "", re.sub(r"ies\Z", "y", noun))


def looked_up(subject: Subject) -> Subject:
    """Return the subject with its name and project, or unchanged if no declared resource has its ID."""
    if subject.id and (kind := _owned(subject.kind)):
        query = f'SELECT {kind.title}, {kind.owner} FROM "{kind.table}" WHERE {kind.id} = ?'  # noqa: S608
        for name, project_id in DATABASE.rows(query, (subject.id,)):
            return subject._replace(name=name or subject.name, project_id=project_id or "")
    return subject


def among(subject: Subject, created: Iterable[Table]) -> Subject:
    """Return the first new row that is of the subject's kind, or else the subject."""
    kind, noun = _owned(subject.kind), _letters(subject.kind)
    for row in created if noun else ():
        table, values = row._meta.table_name, row.__data__  # type: ignore[attr-defined]
        if table == kind.table if kind else _letters(table).endswith(noun):
            id = values.get(kind.id) if kind else values.get("uuid") or values.get("flavor_id") or values.get("id")
            project_id = values.get(kind.owner if kind else "project_id")
            return Subject(subject.kind, str(id or ""), values.get("name") or "", project_id or "")
    return subject


def _letters(noun: str) -> str:
    return re.sub("[^a-z]", "", noun.lower())


def _owned(noun: str) -> Owned | None:
    letters = _letters(noun)
    return _declared().get(_ALIASES.get(letters, letters))


@cache
def _declared() -> dict[str, Owned]:
    shared = {name: Owned(name, table, delete="", owner="NULL") for name, table in _WITHOUT_PROJECT.items()}
    return shared | {singular(_letters(kind.name)): kind for spec in registry.specs() for kind in spec.owned}
