"""Keeps the controller's last answer for a restart without the controller, and protects it from a restored database."""

from __future__ import annotations

import logging
from collections.abc import Callable
from pathlib import Path
from typing import Generic, TypeVar

import msgspec

from nova0.mesh.bus import Bus
from nova0.mesh.errors import StoreMismatch
from nova0.system import atomic_file

LOG = logging.getLogger(__name__)
T = TypeVar("T")


def require_trusted_store(bus: Bus) -> None:
    """Raise StoreMismatch if the controller's database is older than this host. Call this after each fetch."""
    if reason := bus.store_mismatch():
        raise StoreMismatch(reason)


class DesiredState(Generic[T]):
    """A value that is read from `file` at the start. An empty value, which is `kind()`, needs no file.

    `condense` returns the part of a value that is worth a write.
    """

    def __init__(
        self, bus: Bus, file: Path | None, kind: type[T], condense: Callable[[T], T] = lambda one: one
    ) -> None:
        self._bus, self._file, self._condense, self._empty = bus, file, condense, kind()
        self.value = self._empty
        self._saved: T | None = self._empty
        try:
            if file:
                self.value = self._saved = msgspec.json.decode(file.read_bytes(), type=kind)
        except FileNotFoundError:
            pass
        except (OSError, msgspec.DecodeError) as error:
            LOG.warning("%s: %s cannot be read (%s); requesting its contents again", bus.host, file, error)
            self._saved = None

    def accept(self, fetched: T) -> None:
        """Follow an answer of the controller. Raise StoreMismatch without a change, or OSError as `set` does."""
        require_trusted_store(self._bus)
        self.set(fetched)

    def set(self, value: T) -> None:
        """Change the value. If the file cannot be written, the value is changed nevertheless and OSError is raised."""
        self.value = value
        if self._file and (condensed := self._condense(value)) != self._saved:
            if condensed == self._empty:
                self._file.unlink(missing_ok=True)
            else:
                atomic_file.write(self._file, msgspec.json.encode(condensed))
            self._saved = condensed
