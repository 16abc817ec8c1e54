"""Parses the list of a class, as people and spreadsheets write it, for the command line and the web UI."""

from __future__ import annotations

import csv
import io
import re
import unicodedata
from collections.abc import Iterator
from dataclasses import dataclass, field

from nova0.controller.auth import expiry as times
from nova0.system.user_text import Text

MAX_ROWS, MAX_ERRORS = 2000, 10
MIN_USEFUL_RAM_MB = 64
CLASS = "nova0:class"  # The attribute that assigns a user or a project to a class.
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
# These headers stand for a column only if the list does not have that column.
_FALLBACKS = {"email_address": "email", "e_mail_address": "email", "group": "project", "groups": "project",
              "team": "project", "ram_mib": "ram", "ram_gb": "ram", "ram_gib": "ram"}  # fmt: skip
_SINGLE_HEADERS = ("name", "names", "student", "students", "users", "usernames", "email", "email_address", "id")
_TOTALS = ("total", "totals", "grand total", "sum", "summe", "gesamt", "итого", "合计", "总计")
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
    """Return whether the text follows NAME_RULE, in any script. A user's name is also the name of a directory."""
    allowed = (one.isalnum() or one in "._-+@" or unicodedata.category(one) in ("Mn", "Mc") for one in text)
    return len(text) <= 64 and text[:1].isalnum() and all(allowed)


def parse(text: Text, *, groups_share_projects: bool = True) -> ClassList:
    """Return the students of a list. Raises ValueError, which names the lines that are wrong."""
    found, roster = ClassList(), _Roster()
    if text.is_guessed:
        found.notes.append(
            "the file is not UTF-8 and was read as Windows-1252: check names with accents, or give --encoding"
        )
    (first, header), *rows = _rows(unicodedata.normalize("NFC", text.content), found.notes)
    names = _columns(header, found.notes, groups_share_projects)
    ram_unit = 1024 if "ram" in names and _column(header[names.index("ram")]) in ("ram_gb", "ram_gib") else 1
    errors = [f"line {first}: two columns are named {name}" for name in COLUMNS if names.count(name) > 1]
    for line, row in rows:
        cells = dict.fromkeys(COLUMNS, "") | {
            name: cell for name, cell in zip(names, row, strict=False) if name in COLUMNS
        }
        if _trimmed(row) == _trimmed(header):  # Concatenated lists repeat the header.
            continue
        if line == rows[-1][0] and _is_total(row, cells, found.students):
            found.notes.append(f"line {line} was skipped as a row of totals")
            continue
        try:
            if any(row[len(names) :]):
                raise ValueError(f"the row has {len(row)} cells, but there are {len(names)} columns")
            if any(map(text.is_garbled, cells.values())):
                raise ValueError("the encoding is unknown: save the file as UTF-8, or give --encoding (gbk, cp1251)")
            student = _student(cells, ram_unit)
            roster.add(student)
        except ValueError as error:
            errors.append(f"line {line}: {error}")
        else:
            found.students.append(student)
            found.notes += [f"line {line}: {warning}" for warning in _warnings(student)]
    if errors or not found.students:
        more = f"; and {len(errors) - MAX_ERRORS} more" if len(errors) > MAX_ERRORS else ""
        raise ValueError(f"{'; '.join(errors[:MAX_ERRORS]) or 'the file lists no users'}{more}")
    return found


def _rows(text: str, notes: list[str]) -> list[tuple[int, list[str]]]:
    """Return the line numbers and cells from the header on. A list of bare names gets the header `user`."""
    has_columns = False
    for separator in ",;\t|":
        try:
            rows = list(_filled(text, separator))
        except csv.Error as error:
            raise ValueError(f"it is not a CSV file: {error}") from None
        start = next((index for index, (_, cells) in enumerate(rows) if "user" in map(_column, cells)), None)
        if len(rows) - (start or 0) > MAX_ROWS:
            raise ValueError(f"the file has more than {MAX_ROWS} rows: split it into several classes")
        if start is not None:
            return rows[start:]
        has_columns |= any(len(cells) > 1 for _, cells in rows)
    if has_columns:
        raise ValueError("no column is named `user`: begin with a line like `user,project`, or give one name per line")
    if rows and _column(rows[0][1][0]) in _SINGLE_HEADERS:
        notes.append(f"line {rows.pop(0)[0]} was read as a header")
    return [(0, ["user"]), *rows]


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


def _columns(header: list[str], notes: list[str], groups_share_projects: bool) -> list[str]:
    """Return the column name for each cell of the header, and add a note about the cells that name none."""
    names = [_column(cell) for cell in header]
    for fallback, column in _FALLBACKS.items():
        if fallback in names and column not in names and (groups_share_projects or column != "project"):
            names[names.index(fallback)] = column
    if unused := [cell for cell, name in zip(header, names, strict=True) if cell and name not in COLUMNS]:
        notes.append(f"ignored columns: {', '.join(unused)}; the supported columns are {', '.join(COLUMNS)}")
    return names


def _is_total(row: list[str], cells: dict[str, str], above: list[Student]) -> bool:
    """Return whether a row has the label of a sum, and a quota that is the sum of the rows above it."""
    has_label = (cells["user"] or row[0]).casefold().rstrip(":") in _TOTALS
    sums = {name: sum(one.quotas.get(name, 0) for one in above) for name in QUOTAS}
    totals = [*sums.items(), ("ram", sums["ram"] // 1024)]
    return has_label and any(re.split("[.,]", cells[name])[0] == str(total) for name, total in totals)


def _student(cells: dict[str, str], ram_unit: int) -> Student:
    """Return the student of one row. Raises ValueError."""
    one = Student(
        user=cells["user"],
        project=cells["project"] or cells["user"],
        role=cells["role"].lower() or "member",
        email=cells["email"],
        password=cells["password"],
        expires=times.parse(_iso_date(cells["expires"])) if cells["expires"] else None,
        quotas={name: _limit(name, cells[name]) for name in QUOTAS if cells[name]},
    )
    if one.quotas.get("ram", 0) > 0:
        one.quotas["ram"] *= ram_unit
    _check_student(one)
    return one


def check(name: str, students: list[Student]) -> None:
    """Raise ValueError unless a class that a client sent is as valid as one from `parse`."""
    if not is_name(name):
        raise ValueError(f"name: a class name must be {NAME_RULE}")
    if not 0 < len({one.user for one in students}) == len(students) <= MAX_ROWS:
        raise ValueError(f"students: a class must have 1 to {MAX_ROWS} users with different names")
    for one in students:
        _check_student(one)
        if one.expires and times.of({times.EXPIRES_AT: one.expires}) is None:
            raise ValueError(f"expires of {one.user}: use a time in UTC, such as 2027-03-31T18:00:00Z")
        if not all(column in QUOTAS and -1 <= limit < 2**31 for column, limit in one.quotas.items()):
            raise ValueError(f"quotas of {one.user}: each must be one of {', '.join(QUOTAS)}, and -1 to {2**31 - 1}")


def _check_student(one: Student) -> None:
    for column, name in (("user", one.user), ("project", one.project)):
        if re.fullmatch(r"[0-9]([.,][0-9]+)?[Ee]\+[0-9]+", name):
            raise ValueError(f"{column} {name[:80]!r}: a spreadsheet shortened this number: format the column as text")
        if not is_name(name):
            raise ValueError(f"{column} {name[:80]!r}: a name must be {NAME_RULE}")
    if one.role not in ROLES:
        raise ValueError(f"role {one.role[:80]!r}: the role must be one of {', '.join(ROLES)}")
    if len(one.email) > 255 or len(one.password) > 255 or not (one.email + one.password).isprintable():
        raise ValueError("email and password must each be one line of up to 255 characters")


def _iso_date(text: str) -> str:
    """Rewrite a spreadsheet's date as YYYY-MM-DD. Raises ValueError if its day and month could be swapped."""
    if match := re.fullmatch(r"([0-9]{4})[-./]([0-9]{1,2})[-./]([0-9]{1,2})( .*)?", text):
        year, month, day = map(int, match.groups()[:3])
    elif match := re.fullmatch(r"([0-9]{1,2})[-./]([0-9]{1,2})[-./]([0-9]{4})( .*)?", text):
        day, month, year = map(int, match.groups()[:3])
        if month > 12:
            day, month = month, day
        elif day <= 12 and day != month and text[len(match[1])] != ".":  # With dots, the day always comes first.
            raise ValueError(
                f"{text[:80]!r} is not a valid expiry time, because the date is ambiguous: write YYYY-MM-DD"
            )
    else:
        return text
    return f"{year}-{month:02}-{day:02}{re.sub(r'^ (?=[0-9]:)', ' 0', match[4] or '')}"


def _warnings(student: Student) -> Iterator[str]:
    if times.has_passed({times.EXPIRES_AT: student.expires}):
        yield f"{student.user} cannot sign in, because the expiry time {student.expires} has passed"
    if 0 < student.quotas.get("ram", 0) < MIN_USEFUL_RAM_MB:
        yield f"ram is in MiB, and {student.quotas['ram']} MiB is too little for a server"


class _Roster:
    """Checks each student against the earlier rows of the list."""

    def __init__(self) -> None:
        self._users: set[str] = set()
        self._projects: dict[str, str] = {}
        self._quotas: dict[tuple[str, str], Student] = {}

    def add(self, student: Student) -> None:
        """Record a student. Raises ValueError for a duplicate user or a contradiction about a project."""
        if student.user.casefold() in self._users:
            raise ValueError(f"user {student.user} is listed twice")
        self._users.add(student.user.casefold())
        spelling = self._projects.setdefault(student.project.casefold(), student.project)
        if spelling != student.project:
            raise ValueError(f"the projects {spelling} and {student.project} differ only in case: use one spelling")
        for name, limit in student.quotas.items():
            other = self._quotas.setdefault((student.project, name), student)
            if other.quotas[name] != limit:
                raise ValueError(
                    f"{name}: {other.user}'s row already sets this quota of project {student.project} to "
                    f"{other.quotas[name]}"
                )


def _limit(column: str, text: str) -> int:
    if not re.fullmatch(r"-1|[0-9]{1,9}([.,]00?)?", text):
        raise ValueError(f"{column} {text[:80]!r}: give a whole number, in digits only, or -1 for no limit")
    return int(re.split("[.,]", text)[0])
