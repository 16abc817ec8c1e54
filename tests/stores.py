"""Stores for tests. A test names its store by a file; under `--store postgresql` that name stands for a database, made
from a template in the one server of the run, and every closure runs twice."""

from __future__ import annotations

import itertools
import os
import shutil
import tempfile
from contextlib import closing
from functools import cache
from pathlib import Path
from typing import Any

import pytest

from nova0.controller.db.backends import factory
from nova0.controller.db.migrations import runner
from nova0.controller.db.store import Store
from nova0.system import atomic_file
from tests import foreign_writes, postgresql, unpublished_writes, writer_time

writer_time.install()

KINDS = ("sqlite", "postgresql")
SETTINGS: dict[str, str] = {}  # of the run's server, until it is started
_numbers = itertools.count()
_names: dict[Path, str] = {}


def kind() -> str:
    return os.environ.get("NOVA0_TEST_STORE", "sqlite")


def runs() -> int:
    """Of each closure."""
    return 2 if os.environ.get("NOVA0_CLOSURES_TWICE") else 1


def new_server(**settings: str) -> postgresql.Server:
    if not postgresql.PROGRAMS.exists():
        pytest.skip("needs PostgreSQL's server: apt-get install postgresql")
    return postgresql.Server(**settings)


@cache
def server() -> postgresql.Server:
    made = new_server(**SETTINGS)
    with closing(factory.connect(made.database("migrated"), write=True)) as connection:
        runner.run(connection)
    return made


def location(file: Path, of_kind: str = "", template: str = "migrated") -> factory.Location:
    """The same for the same file, until the tests of this module are over."""
    if (of_kind or kind()) == "sqlite":
        return file
    if file not in _names:
        _names[file] = f"store{next(_numbers)}"
        server().database(_names[file], template)
    return server().url(_names[file])


def options(where: factory.Location) -> dict[str, str]:
    """The environment of a controller's process."""
    return {} if isinstance(where, Path) else {"NOVA0_STORE": where}


@cache
def _sqlite_template() -> bytes:
    with tempfile.TemporaryDirectory() as directory:
        file = Path(directory, "store.sqlite")
        factory.open_store(file).close()
        return file.read_bytes()


def create(where: factory.Location) -> None:
    """Give a new SQLite store the current schema by copying a template, which is much faster than migrating."""
    if isinstance(where, Path) and not where.exists():
        atomic_file.create(where, _sqlite_template())


def open_store(file: Path) -> Store:
    create(where := location(file))
    store = factory.open_store(where)
    unpublished_writes.forbid(store)
    foreign_writes.forbid(store)
    return store


def duplicate(file: Path, to: Path) -> None:
    """Of a store that nobody has open."""
    if kind() == "sqlite":
        shutil.copy(file, to)
    else:
        location(to, template=_names[file])


def sql(where: factory.Location, statement: str, *values: Any) -> list[Any]:
    """Ask a store, or change it, behind its controller's back."""
    with closing(factory.connect(where, write=not statement.startswith("SELECT"))) as connection:
        return connection.rows(statement, values)


def drop_all() -> None:
    while _names:
        server().sql(f"DROP DATABASE {_names.popitem()[1]} WITH (FORCE)")
