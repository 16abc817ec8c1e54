"""Sends the disks that a restore offers to their hosts."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import gevent

from nova0 import relay
from nova0.controller.data_files import staging
from nova0.mesh.bus import Bus
from nova0.mesh.errors import FileIncomplete, StreamBroken, UnknownMethod
from nova0.mesh.streams.files import FileOffer, Files
from nova0.mesh.streams.stream import Stream
from nova0.objects.backup import DiskOffer
from nova0.objects.errors import DriverError, ImageUnusable, VolumeError

POLL_INTERVAL_S, TICKET_LIFETIME_S = 0.2, 600.0
MAX_CONNECTIONS, PIECE_BYTES = 4, 256 << 10
INTERRUPTED = "`nova0 restore PATH` was interrupted, or could not read the backup: run it again"


def send(
    bus: Bus, disk: Path, host: str, stream: Callable[[DiskOffer], object], copy: Callable[[FileOffer], object]
) -> None:
    """Offer a disk through `stream`, or as a file through `copy` if the host is too old for that.

    Raise FileNotFoundError if the restore has ended, and otherwise the host's errors.
    """
    if disk.is_socket():
        try:
            stream(_offer(bus, disk, host))
            return
        except UnknownMethod:
            staging.request_path(disk).touch()
            while disk.is_socket() and _is_served(disk):
                gevent.sleep(POLL_INTERVAL_S)
            if not disk.is_file():
                raise FileNotFoundError(disk) from None
        except (DriverError, VolumeError, ImageUnusable, FileIncomplete):
            if _is_served(disk):
                raise
            raise FileNotFoundError(disk) from None
    copy(Files(bus).offer(disk, peer=host))


def _offer(bus: Bus, disk: Path, host: str) -> DiskOffer:
    def forward(stream: Stream) -> None:
        try:
            connection = staging.connect(disk)
        except OSError:
            raise StreamBroken(INTERRUPTED) from None
        relay.relay(stream, relay.SocketEnd(connection, "the restore", StreamBroken, PIECE_BYTES))

    size, data_bytes = map(int, staging.sizes_path(disk).read_text().split())
    ticket = bus.offer_stream("restored disk", forward, peer=host, expires_s=TICKET_LIFETIME_S, uses=MAX_CONNECTIONS)
    return DiskOffer(ticket=ticket, name=disk.name, size=size, data_bytes=data_bytes)


def _is_served(disk: Path) -> bool:
    with suppress(OSError), staging.connect(disk):
        return True
    return False
