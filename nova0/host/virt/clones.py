"""Defines the driver interface and the options for instant servers, which are clones of a booted template."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable
from pathlib import Path

from oslo_config import cfg

from nova0.config import declare
from nova0.objects.instance import Instance

declare(
    [
        cfg.IntOpt(
            "max_templates",
            default=8,
            min=0,
            help="Maximum number of templates for instant servers on this host. The least recently used template is "
            "deleted first. With 0, all servers boot normally.",
        ),
        cfg.IntOpt(
            "template_idle_time", default=86400, min=60, help="Seconds after which an unused template is deleted."
        ),
        cfg.IntOpt("template_timeout", default=180, min=1, help="Seconds that a template may take to boot."),
        cfg.IntOpt(
            "confirmation_timeout",
            default=20,
            min=1,
            help="Seconds that a clone may take to confirm that it has reseeded its random number generator. After "
            "that time the clone is destroyed, and the server boots normally.",
        ),
    ],
    group="instant",
)


def templates_directory(state_dir: Path) -> Path:
    """Return the directory of the host's templates. It exists only while the feature is in use."""
    return state_dir / "images" / "_templates"


class GuestClones(ABC):
    """Starts new guests as clones. The caller holds the server's lock, and `check` raises Stale if it is deleted."""

    @abstractmethod
    def prepare(self, instance: Instance, check: Callable[[], None]) -> None:
        """Create the template for a defined server unless it exists. If that is impossible, `start` reports why."""

    @abstractmethod
    def start(self, instance: Instance, check: Callable[[], None]) -> bool:
        """Start a defined server as a clone, and return True once the clone has confirmed its reseed.

        Otherwise leave the guest off and its disk unchanged, write the reason to its console log, and return False.
        """

    def hold(self, instance: Instance, check: Callable[[], None]) -> None:  # noqa: B027 - Drivers need not have a pool.
        """Keep a paused clone of a defined server ready for `start`. If that is impossible, leave the guest off."""

    def holds(self, uuid: str) -> bool:
        """Return whether a server's guest is a paused clone from `hold`."""
        return False

    def forget(self, uuid: str) -> None:  # noqa: B027 - Drivers need not have a pool.
        """Release what `hold` has kept for a server whose guest was removed."""

    @abstractmethod
    def recover(self) -> None:
        """Destroy the booting templates and the unconfirmed clones that an earlier agent process has left."""

    @abstractmethod
    def clean(self) -> None:
        """Delete the templates that are unused, exceed the limit, or date from before the host's last reboot."""

    @abstractmethod
    def disk_usage_mb(self) -> int:
        """Return the disk space that the templates occupy, in MiB."""
