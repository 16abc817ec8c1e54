"""This host's lease: until when it may run the guests for which it has promised to fence itself. Decision 39.

It is one file, which the watchdog reads, too. Its end is that file's modification time, in seconds since the machine's
start: so a renewal needs no room on the disk.
"""

from __future__ import annotations

import logging
import os
from pathlib import Path

import msgspec
from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.objects.errors import StartRefused
from nova0.objects.host import SelfFence
from nova0.objects.instance import Instance, opts_in
from nova0.system import atomic_file, clock
from nova0.system.threads import offload

LOG = logging.getLogger(__name__)
FILE = "lease"  # in the records' directory

declare(
    [
        cfg.BoolOpt(
            "auto_evacuate",
            default=False,
            help="Enable automatic evacuation for this host's servers, unless their HA_Enabled property is false. The "
            "root disk must be in shared_storage_path or on a volume. Either self_fence_s or the controller's "
            "fence_command must also be set. See docs/how-to/evacuate.md.",
        )
    ]
)


def is_evacuated_automatically(instance: Instance) -> bool:
    return instance.root_outlives_host and not instance.rescue and opts_in(instance.metadata, CONF.auto_evacuate)


class Kept(msgspec.Struct):
    """`promises`: the last that the controller has acknowledged, and all that were sent since: it may rely on any."""

    boot: str
    promises: list[SelfFence]
    cut: set[str] = set()


class Lease:
    """`cut`: guests that lost their power when it ended, and are to run again if the controller permits.
    `is_of_this_boot`: as it was found."""

    def __init__(self, host: str, records: Path) -> None:
        self._host, self.path = host, records / FILE
        self.promises: list[SelfFence] = []
        self.servers: set[str] = set()
        self.cut: set[str] = set()
        self.is_of_this_boot = True
        self._until = 0.0
        self._kept: Kept | None = None

    def open(self) -> None:
        """One that can't be read is none: the watchdog keeps to what it read before."""
        try:
            kept = msgspec.json.decode(self.path.read_bytes(), type=Kept)
            self.is_of_this_boot = kept.boot == clock.boot_id()
            self._until = self.path.stat().st_mtime if self.is_of_this_boot else 0.0
            self.cut = set(kept.cut) if self.is_of_this_boot else set()
            self._take(kept)
        except FileNotFoundError:
            return
        except (OSError, msgspec.DecodeError) as error:
            LOG.error("%s: %s cannot be read (%s): recreating it", self._host, self.path, error)

    def left_s(self) -> float:
        return self._until - clock.ticks()

    def has_ended_for(self, uuid: str) -> bool:
        return uuid in self.servers and self.left_s() <= 0

    def check(self, uuid: str) -> None:
        """Raises StartRefused where that guest may not run now."""
        if self.has_ended_for(uuid):
            raise StartRefused(
                f"{self._host} has fenced itself, and cannot start {uuid} until the controller responds",
                unanswered=True,
            )

    def hold_to(self, promises: list[SelfFence]) -> None:
        """On disk when this returns, with `cut`; none: no file. Raises OSError."""
        kept = Kept(clock.boot_id(), promises, set(self.cut))
        if kept == self._kept:
            return
        if promises:
            self._until = min(self._until, clock.ticks() + min(one.seconds for one in promises))
            offload(self._write, msgspec.json.encode(kept))
        else:
            self.path.unlink(missing_ok=True)
        self._take(kept)

    def renew(self, asked_at: float) -> None:
        """`asked_at`: ticks from before the question. Raises OSError."""
        until = asked_at + min(one.seconds for one in self.promises)
        os.utime(self.path, (until, until))
        self._until = until

    def _take(self, kept: Kept) -> None:
        self._kept, self.promises = kept, kept.promises
        self.servers = {uuid for one in kept.promises for uuid in one.servers}

    def _write(self, body: bytes) -> None:
        with atomic_file.writing(self.path) as file:
            atomic_file.write_all(file.fileno(), body)
            os.utime(file.fileno(), (self._until, self._until))
