"""Serves the files of one restore point to the API, as a child of the controller, until it has been idle for a while.

It reads a `FileOrder` as one line, and accepts connections on the socket whose descriptor is its argument.
"""

from __future__ import annotations

import os
import signal
import socket
import sys
import threading
from contextlib import ExitStack, closing, suppress
from pathlib import Path

import msgspec

from nova0.objects.backup_files import Channel, FileAnswer, FileError, FileOrder, FileRequest, refusal
from nova0.processes.backups import plan_access
from nova0.processes.backups.files.browser import Browser
from nova0.system.failure import Failure

IDLE_TIMEOUT_S, CLIENT_TIMEOUT_S = 180.0, 60.0
NICENESS = 10


class Session(ExitStack):
    def __init__(self, order: FileOrder) -> None:
        super().__init__()
        self._order = order
        self._browser: Browser | None = None

    def answer(self, channel: Channel, request: FileRequest) -> bool:
        """Answer one request, and return whether the session can answer more."""
        try:
            browser = self._browser or self._open()
            with self._repository.reading():
                answer, contents = browser.ask(request)
                try:
                    channel.answer(request, answer, contents)
                except OSError:  # The download has stopped halfway, and so has the reader.
                    return False
        except (Failure, OSError) as error:
            channel.send(refusal(error))
            return isinstance(error, FileError) and error.cause == "missing"
        return True

    def _open(self) -> Browser:
        order = self._order
        repository = self._repository = plan_access.reopen(order.access, Path(order.state_dir))
        plan_access.require_backup(repository, order.backup, order.repository_id)
        manifest = repository.manifest(repository.up_to(order.backup)[0])
        self._browser = self.enter_context(Browser(repository, manifest, order.id, order.device))
        return self._browser


def main() -> None:
    listener = socket.socket(fileno=int(sys.argv[1]))
    if not (line := sys.stdin.buffer.readline()).endswith(b"\n"):
        sys.exit(1)
    os.nice(NICENESS)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    threading.Thread(target=_end_with_the_controller, daemon=True).start()
    listener.settimeout(IDLE_TIMEOUT_S)
    with Session(msgspec.json.decode(line, type=FileOrder)) as session, listener, suppress(TimeoutError):
        while _serve(session, listener):
            pass


def _serve(session: Session, listener: socket.socket) -> bool:
    with closing(Channel(listener.accept()[0])) as channel:
        channel.socket.settimeout(CLIENT_TIMEOUT_S)
        with suppress(OSError):  # The controller has only checked that the session exists, or its client has left.
            if (request := channel.receive(FileRequest)).action != "close" and session.answer(channel, request):
                return True
            listener.close()
            channel.send(FileAnswer())
        return listener.fileno() >= 0


def _end_with_the_controller() -> None:
    os.read(0, 1)
    signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGTERM)


if __name__ == "__main__":
    main()
