"""One serial port for several viewers: each sees what the guest writes, and each may type.

The port is read at the guest's pace whatever the viewers do, so the guest never waits for one. The console log is the
hypervisor's own work and loses nothing by it.
"""

from __future__ import annotations

from collections.abc import Callable

import gevent
from gevent.event import Event
from gevent.lock import RLock

from nova0.objects.errors import DriverError
from nova0.relay import PIECE, End

BEHIND_MOST_BYTES = 256 << 10  # a viewer that is further behind misses the oldest
TYPED_AT_ONCE = 1024
TAKEN_WITHIN_S = 30.0  # while typing waits, nobody sees that its viewer has gone


class SerialLine:
    """Open from its first viewer until its last has left. `gone` is called once it takes no new ones."""

    def __init__(self, host: str, port: End, gone: Callable[[SerialLine], None]) -> None:
        self._host, self._port, self._gone = host, port, gone
        self._viewers: set[Viewer] = set()
        self._typing = RLock()
        self._reader = gevent.spawn(self._read)

    def join(self) -> Viewer:
        viewer = Viewer(self)
        self._viewers.add(viewer)
        return viewer

    def leave(self, viewer: Viewer) -> None:
        if viewer in self._viewers:
            self._viewers.remove(viewer)
            if not self._viewers:
                self._gone(self)
                self._reader.link(lambda _: self._port.close())
                self._reader.kill(block=False)

    def type(self, data: bytes) -> None:
        """Raises DriverError."""
        for start in range(0, len(data), TYPED_AT_ONCE):
            unread = DriverError(f"{self._host}: the server does not read its serial console: the input was discarded")
            with gevent.Timeout(TAKEN_WITHIN_S, unread), self._typing:
                self._port.send(data[start : start + TYPED_AT_ONCE])

    def _read(self) -> None:
        try:
            while True:
                data = self._port.recv()
                for viewer in self._viewers:
                    viewer.show(data)
                gevent.sleep(0)
        except DriverError as error:
            self._gone(self)
            for viewer in self._viewers:
                viewer.fail(error)


class Viewer:
    """One end of `nova0.relay`."""

    def __init__(self, line: SerialLine) -> None:
        self._line = line
        self._unread = bytearray()
        self._error: DriverError | None = None
        self._changed = Event()

    def show(self, data: bytes) -> None:
        self._unread += data
        del self._unread[:-BEHIND_MOST_BYTES]
        self._changed.set()

    def fail(self, error: DriverError) -> None:
        """`recv` raises it after what came before."""
        self._error = self._error or error
        self._changed.set()

    def recv(self) -> bytes:
        while not self._unread:
            if self._error is not None:
                raise DriverError(self._error.message)
            self._changed.clear()
            self._changed.wait()
        data = bytes(self._unread[:PIECE])
        del self._unread[:PIECE]
        return data

    def send(self, data: bytes) -> None:
        try:
            self._line.type(data)
        except DriverError as error:
            self.fail(error)
            self._line.leave(self)
            raise

    def end(self) -> None:
        self.fail(DriverError("the viewer disconnected"))
        self._line.leave(self)

    def close(self, error: BaseException | None = None) -> None:
        self._line.leave(self)
