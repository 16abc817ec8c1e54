"""A connection to the runtime API of one HAProxy process. The process handles tenants' data and is not trusted."""

from __future__ import annotations

import re
import struct
from pathlib import Path
from typing import NamedTuple

import gevent
from gevent import socket

from nova0.host.balancers.counters import MAX_COUNTER
from nova0.objects.network.balancers import Statistics

TIMEOUT_S = 5.0
MAX_ANSWER_BYTES = 8 << 20
_PROMPT = b"\n> "
_COUNTER_COLUMNS = {
    "active_connections": 4,
    "total_connections": 7,
    "bytes_in": 8,
    "bytes_out": 9,
    "request_errors": 12,
}
_RESYNC_FINISHED = 0x3
_STATE_COLUMNS = 20  # The later columns would override the configured TLS settings and check addresses.


class Server(NamedTuple):
    """A row of `show servers state`. `line` restores it in the next process."""

    key: tuple[str, str]
    target: tuple[str, int]
    is_up: bool
    was_checked: bool
    line: str


class AdminSocket:
    """All methods raise OSError, after which the connection is unusable.

    An open connection keeps a replaced process running, so its final counters can be read.
    """

    def __init__(self, path: Path, uid: int) -> None:
        self._socket = socket.socket(socket.AF_UNIX)
        try:
            self._socket.settimeout(TIMEOUT_S)
            self._socket.connect(str(path))
            if struct.unpack("3I", self._socket.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))[1] != uid:
                raise PermissionError(f"{path} belongs to another user")
            self.call("prompt")
            self.pid = _number(self.call("show info").partition("\nPid: ")[2].partition("\n")[0])
        except BaseException:
            self.close()
            raise

    def call(self, command: str) -> str:
        """Run a command and return its output."""
        answer = bytearray()
        with gevent.Timeout(TIMEOUT_S, TimeoutError("HAProxy does not answer")):
            self._socket.sendall(f"{command}\n".encode())
            while not answer.endswith(_PROMPT):
                answer += (received := self._socket.recv(1 << 16))
                if not received or len(answer) > MAX_ANSWER_BYTES:
                    raise ConnectionResetError("HAProxy's answer is incomplete or too long")
        return answer.decode("ascii", "replace")

    def statistics(self) -> dict[str, Statistics]:
        """Return the counters of each listener since the process started."""
        rows = (line.split(",", 13) for line in self.call("show stat -1 1 -1").splitlines()[1:])
        return {
            row[0]: Statistics(**{name: _number(row[column]) for name, column in _COUNTER_COLUMNS.items()})
            for row in rows
            if len(row) > 13
        }

    def servers(self) -> list[Server]:
        """Return the state of each server of each backend."""
        rows = (line.split()[:_STATE_COLUMNS] for line in self.call("show servers state").splitlines()[2:])
        return [
            Server((row[1], row[3]), (row[4], _number(row[18])), row[5] != "0", _number(row[10]) > 2, " ".join(row))
            for row in rows
            if len(row) == _STATE_COLUMNS
        ]

    def has_unsynchronized_entries(self) -> bool:
        """Return whether stick tables have entries that the process would not pass on to its successor.

        HAProxy 2.6 passes on nothing while it waits for the entries of its own peers, which takes up to ten seconds.
        """
        if not re.search(r"used:[1-9]", self.call("show table")):
            return False
        flags = re.search(r" flags=0x([0-9a-f]+)", self.call("show peers"))
        return flags is not None and int(flags[1], 16) & _RESYNC_FINISHED != _RESYNC_FINISHED

    def close(self) -> None:
        self._socket.close()


def _number(text: str) -> int:
    if not text.isdecimal() or len(text) > 20:
        raise OSError("HAProxy's answer is malformed")
    return min(int(text), MAX_COUNTER)
