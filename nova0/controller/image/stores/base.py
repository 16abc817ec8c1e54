"""What an image store does. It keeps bytes under an image's id; which images it has, the image's row says."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from pathlib import Path
from typing import ClassVar

from nova0.controller.db.image_tables import ImageRow

Watch = Callable[[], None]  # called often, and ends the work by raising; it never waits


class ImageStoreFailed(Exception):
    """The message is for the user's eyes, and names the image store."""

    def __init__(self, name: str, why: str) -> None:
        super().__init__(f"Image store {name}: {why}.")


class ImageStore(ABC):
    """What reaches for bytes raises ImageStoreFailed."""

    name: ClassVar[str]
    description: ClassVar[str]
    read_only: ClassVar[bool] = False

    def __init__(self, state_dir: Path) -> None:
        self._state_dir = state_dir

    @staticmethod
    @abstractmethod
    def is_enabled() -> bool: ...

    @abstractmethod
    def url(self, image: ImageRow) -> str:
        """For admins, who ask where an image is."""

    @abstractmethod
    def opened(self, image: ImageRow, watch: Watch) -> AbstractContextManager[Iterator[bytes]]:
        """Its bytes in pieces. Nobody has checked them."""

    def properties(self) -> dict[str, str]:
        """For admins; no secrets."""
        return {}

    def check(self) -> None:  # noqa: B027
        """Whether it could take bytes now."""

    def put(self, image_id: str, file: Path, watch: Watch) -> None:
        """Where this fails, `remove` clears up."""
        raise ImageStoreFailed(self.name, "it is read-only")

    def remove(self, image_id: str) -> None:  # noqa: B027
        """Also what an interrupted `put` has left. Idempotent."""
