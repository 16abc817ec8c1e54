"""Stores the text of each note in an encrypted file, which exists for longer than the note's row."""

from __future__ import annotations

import time
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path

from nova0.controller.notes.spec import DIRECTORY
from nova0.controller.notes.tables import NoteRow

from nova0.controller.data_files import pins
from nova0.controller.data_files.index import Index, Resource
from nova0.controller.db.sql.connection import Connection
from nova0.controller.db.store import Store
from nova0.controller.errors import ApiError
from nova0.controller.health.issues import Issue
from nova0.controller.identity.credentials import Vault
from nova0.controller.replication import second_copy
from nova0.controller.services import Services
from nova0.system import atomic_file

ABANDONED_AFTER_S = 7200


class NoteIndex(Index):
    def owners(self, store: Connection, names: Collection[str] | None = None) -> Iterator[tuple[str, Resource]]:
        for id, title in store.rows("SELECT id, title FROM note"):
            yield f"{DIRECTORY.path}/{id}", Resource("note", id, title)

    def is_settled(self, state_dir: Path, name: str) -> bool:
        return not (state_dir / f"{name}.pending").exists()


@contextmanager
def written(state_dir: Path, id: str, text: str) -> Iterator[None]:
    """Write a durable file, whose row the block must commit. If the outcome is unknown, `sweep` decides later."""
    path = state_dir / DIRECTORY.path / id
    path.parent.mkdir(DIRECTORY.mode, parents=True, exist_ok=True)
    (marker := path.with_suffix(".pending")).touch()
    atomic_file.write(path, Vault(state_dir).sealed(text))
    second_copy.require(state_dir, path)
    try:
        yield
    except ApiError:
        remove(state_dir, id)
        marker.unlink()
        raise
    marker.unlink()


def read(state_dir: Path, id: str) -> str:
    text = Vault(state_dir).opened((state_dir / DIRECTORY.path / id).read_text())
    if text is None:
        raise ApiError(500, f"The key of note {id} is lost. Restore it from a backup.")
    return text


def remove(state_dir: Path, id: str) -> None:
    pins.unlink(state_dir / DIRECTORY.path / id, state_dir / DIRECTORY.path)


def sweep(store: Store, state_dir: Path) -> None:
    """Remove the files of the requests that a crash has interrupted before their commit."""
    for marker in (state_dir / DIRECTORY.path).glob("*.pending"):
        if marker.stat().st_mtime < time.time() - ABANDONED_AFTER_S:
            if store.read(partial(NoteRow.one, "id", marker.stem)) is None:
                remove(state_dir, marker.stem)
            marker.unlink()


def check_mode(services: Services) -> list[Issue]:
    path = services.state_dir / DIRECTORY.path
    is_open = path.exists() and path.stat().st_mode & 0o077
    return [Issue("controller", "other users can list the notes", f"chmod 700 {path}")] if is_open else []
