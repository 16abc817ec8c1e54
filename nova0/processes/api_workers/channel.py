"""Calls both ways between the controller and one of its API workers.

Values travel pickled. Both ends are one program of one user: a socket pair has no name by which anybody else could
reach it, and at a socket that has one both ask `is_own_user` first. A worker on another machine uses the
restricted decoder of `remote`.
"""

from __future__ import annotations

import contextlib
import itertools
import logging
import os
import pickle
import socket
import struct
from collections.abc import Callable
from typing import Any

from gevent.event import AsyncResult
from gevent.pool import Group
from gevent.queue import Queue

from nova0 import log

LOG = logging.getLogger(__name__)


def is_own_user(transport: socket.socket) -> bool:
    """Whether the process at the other end runs as this one does."""
    _, uid, _ = struct.unpack("3i", transport.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12))
    return bool(uid == os.geteuid())


class Channel:
    """`serve` runs in a greenlet for as long as the channel is used."""

    def __init__(self, transport: socket.socket, decode: Callable[[bytes], Any] = pickle.loads) -> None:
        self._transport, self._decode = transport, decode
        self._numbers = itertools.count(1)
        self._waiting: dict[int, AsyncResult] = {}
        self._outgoing: Queue = Queue()  # one greenlet sends: a caller that is killed leaves no half of a message
        self._closed = False

    def call(self, method: str, *args: Any, **options: Any) -> Any:
        """What the other end's method returns or raises; ConnectionError when that end is gone."""
        if self._closed:
            raise ConnectionError("the other process has exited")
        number = next(self._numbers)
        result = self._waiting[number] = AsyncResult()
        try:
            self._send(number, method, (args, options, log.request.get()))
            return result.get()
        finally:
            del self._waiting[number]

    def cast(self, method: str, *args: Any) -> None:
        """Without waiting. Calls and casts begin in the order in which they were sent."""
        self._send(0, method, (args, {}, log.request.get()))

    def serve(self, target: object) -> None:
        """Answer with the methods of `target` until the other end is gone; what is under way for it ends then."""
        at_work = Group()
        at_work.spawn(self._write)
        try:
            with self._transport.makefile("rb") as incoming, contextlib.suppress(OSError):
                while (size := int.from_bytes(incoming.read(4))) and len(body := incoming.read(size)) == size:
                    number, method, value = self._decode(body)
                    if method:
                        at_work.spawn(self._answer, number, getattr(target, method), value)
                    elif number in self._waiting:
                        _settle(self._waiting[number], *value)
        finally:
            self._closed = True
            for result in self._waiting.values():
                result.set_exception(ConnectionError("the other process has exited"))
            at_work.kill()
            self._transport.close()

    def _answer(self, number: int, method: Any, asked: Any) -> None:
        args, options, request = asked
        log.request.set(request)
        try:
            value = method(*args, **options)
            if number:
                self._send(number, "", (value, None))
        except Exception as error:
            if number:
                self._send(number, "", (None, (type(error), error.args, vars(error))))
            else:
                LOG.exception("%s failed", method.__name__)

    def _send(self, *message: Any) -> None:
        body = pickle.dumps(message)
        self._outgoing.put(len(body).to_bytes(4) + body)

    def _write(self) -> None:
        with contextlib.suppress(OSError):  # `serve` sees the end
            for message in self._outgoing:
                self._transport.sendall(message)


def _settle(result: AsyncResult, value: Any, failure: Any) -> None:
    if failure is None:
        result.set(value)
        return
    kind, args, attributes = failure
    error = kind.__new__(kind)  # as it was, whatever its constructor takes
    error.args = args
    vars(error).update(attributes)
    result.set_exception(error)
