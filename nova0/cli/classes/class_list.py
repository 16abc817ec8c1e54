"""The list of a class, read from a CSV file as people and spreadsheets write it."""

from __future__ import annotations

import argparse
import codecs
import csv
import io
import re
import unicodedata
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

from nova0.cli import number
from nova0.cli.failure import Failure

MOST_BYTES, MOST_ROWS, MOST_NAMED = 1 << 20, 2000, 10
ROLES = ("reader", "member", "manager")
QUOTAS = {  # column -> the service, and its name there
    "instances": ("compute", "instances"),
    "cores": ("compute", "cores"),
    "ram": ("compute", "ram"),
    "networks": ("network", "network"),
    "volumes": ("volume", "volumes"),
    "gigabytes": ("volume", "gigabytes"),
    "images": ("image", "image_count_total"),
    "image_mb": ("image", "image_size_total"),
}
COLUMNS = ("user", "project", "role", "email", "password", "expires", *QUOTAS)
_ALSO = {"username": "user", "user_name": "user", "login": "user", "e_mail": "email", "servers": "instances",
         "vcpus": "cores", "ram_mb": "ram", "expiry": "expires", "expires_at": "expires"}  # fmt: skip
NAME_RULE = "up to 64 letters, digits and . _ - + @, with a letter or digit first"


@dataclass(kw_only=True)
class Student:
    """One row. `expires`: as the API writes it, "" for never; None where nothing is said."""

    user: str
    project: str
    role: str
    email: str
    password: str
    expires: str | None
    quotas: dict[str, int]


@dataclass
class ClassList:
    """`notes`: what whoever gave the file should know of how it was read."""

    students: list[Student] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)


def is_name(text: str) -> bool:
    """By NAME_RULE, in any script. A user's is a folder's, too."""
    return len(text) <= 64 and text[:1].isalnum() and all(one.isalnum() or one in "._-+@" for one in text)


def read(path: Path) -> ClassList:
    """Raises Failure with every line that is wrong."""
    found = ClassList()
    rows = _rows(path, _text(path, found.notes))
    first, header = rows[0]
    names = [_column(cell) for cell in header]
    wrong = [f"line {first}: two columns say {name}" for name in COLUMNS if names.count(name) > 1]
    if unused := [cell for cell, name in zip(header, names, strict=True) if cell and name not in COLUMNS]:
        found.notes.append(f"columns that are not used: {', '.join(unused)}; known are {', '.join(COLUMNS)}")
    for line, cells in rows[1:]:
        try:
            if any(cells[len(names) :]) or len(cells) < len(_trimmed(header)):
                raise ValueError(f"it has {len(cells)} cells, and there are {len(names)} columns")
            if _trimmed(cells) != _trimmed(header):  # lists that were joined repeat it
                found.students.append(_student(dict(zip(names, cells, strict=False)), found.students))
        except (ValueError, argparse.ArgumentTypeError) as error:
            wrong.append(f"line {line}: {error}")
    if wrong or not found.students:
        more = f"; and {len(wrong) - MOST_NAMED} more" if len(wrong) > MOST_NAMED else ""
        raise Failure(f"{path}: {'; '.join(wrong[:MOST_NAMED]) or 'it names nobody'}{more}. Nothing was made", code=2)
    return found


def _text(path: Path, notes: list[str]) -> str:
    try:
        with path.open("rb") as file:
            raw = file.read(MOST_BYTES + 1)
    except OSError as error:
        raise Failure(f"{path}: {error.strerror}", code=2) from None
    if len(raw) > MOST_BYTES or raw.startswith(b"PK\3\4"):
        raise Failure(f"{path} is no list of at most 1 MiB of text: save it as CSV", code=2)
    try:
        text = raw.decode("utf-16" if raw.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)) else "utf-8-sig")
    except UnicodeDecodeError:
        notes.append("it is not UTF-8, and was read as Windows-1252: look at names with accents")
        text = raw.decode("cp1252", "replace")
    return unicodedata.normalize("NFC", text).rstrip("\x1a")


def _rows(path: Path, text: str) -> list[tuple[int, list[str]]]:
    """(line, cells) from the header on: the first row with a column `user`, by whichever separator gives one."""
    for separator in ",;\t|":
        try:
            rows = list(_filled(text, separator))
        except csv.Error as error:
            raise Failure(f"{path} is no CSV: {error}", code=2) from None
        for index, (_, cells) in enumerate(rows):
            if "user" in map(_column, cells):
                if len(rows) - index > MOST_ROWS:
                    raise Failure(f"{path} has more than {MOST_ROWS} rows: make several classes", code=2)
                return rows[index:]
    raise Failure(f"{path}: no line names the columns: begin it as `user,project,instances`", code=2)


def _filled(text: str, separator: str) -> Iterator[tuple[int, list[str]]]:
    reader = csv.reader(io.StringIO(text, newline=""), delimiter=separator, skipinitialspace=True)
    for row in reader:
        cells = [cell.strip() for cell in row]
        if any(cells) and not cells[0].startswith("#"):
            yield reader.line_num, cells


def _trimmed(cells: list[str]) -> list[str]:
    return cells[: max(index for index, cell in enumerate(cells) if cell) + 1]


def _column(cell: str) -> str:
    name = re.sub(r"[\W_]+", "_", cell.lower()).strip("_")
    return _ALSO.get(name, name)


def _student(cells: dict[str, str], others: list[Student]) -> Student:
    """Raises ValueError, ArgumentTypeError."""
    given = {name: cells.get(name, "") for name in COLUMNS}
    one = Student(
        user=given["user"],
        project=given["project"] or given["user"],
        role=given["role"].lower() or "member",
        email=given["email"],
        password=given["password"],
        expires=number.expiry(given["expires"]) if given["expires"] else None,
        quotas={name: _limit(name, given[name]) for name in QUOTAS if given[name]},
    )
    for column, name in (("user", one.user), ("project", one.project)):
        if not is_name(name):
            raise ValueError(f"{column} {name[:80]!r}: a name is {NAME_RULE}")
    if one.role not in ROLES:
        raise ValueError(f"role {one.role[:80]!r}: it is one of {', '.join(ROLES)}")
    if len(one.email) > 255 or len(one.password) > 255 or not (one.email + one.password).isprintable():
        raise ValueError("email and password are one line of up to 255 characters each")
    for other in others:
        if other.user.casefold() == one.user.casefold():
            raise ValueError(f"user {one.user} is named twice")
        for name, limit in one.quotas.items():
            if other.project == one.project and other.quotas.get(name, limit) != limit:
                raise ValueError(f"{name}: {other.user}'s row gives project {one.project} {other.quotas[name]}")
    return one


def _limit(column: str, text: str) -> int:
    if not re.fullmatch(r"-1|[0-9]{1,9}([.,]00?)?", text):
        raise ValueError(f"{column} {text[:80]!r}: give a whole number, in digits only, or -1 for no limit")
    return int(re.split("[.,]", text)[0])
