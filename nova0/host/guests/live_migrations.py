"""What a host has in memory of a live migration under way. None of it decides anything after a restart."""

from __future__ import annotations

from dataclasses import dataclass, field

import gevent

from nova0.mesh.streams.stream import Stream
from nova0.objects.host import MigrationProgress
from nova0.objects.states import MigrationWish

CONTROL, CONFIG_DRIVE = "control", "config-drive"  # streams beside those of the driver
OFF_HERE, ARRIVED = b"O", b"A"  # all that is said on the first: by the source, by the target
MOST_CONFIG_DRIVE_BYTES = 64 << 20


@dataclass
class Incoming:
    """On the target. `used`: names of the streams that were opened; each may be, once."""

    generation: int
    source: str
    used: set[str] = field(default_factory=set)
    streams: dict[str, Stream] = field(default_factory=dict)
    takes: bool = True
    by_post_copy: bool = False  # it may run here before all of it has come

    def close(self, keep_control: bool = False) -> None:
        """Take nothing more."""
        self.takes = False
        for name, stream in list(self.streams.items()):
            if not (keep_control and name == CONTROL):
                stream.close()


@dataclass
class Outgoing:
    """On the source. `sending` goes on when the call that began it has ended."""

    generation: int
    sending: gevent.Greenlet = field(init=False)
    progress: MigrationProgress = field(default_factory=MigrationProgress)
    wish: MigrationWish = MigrationWish.NONE
