"""Logging for every process: one line an event, with the request id, project, user and trace it belongs to.

Files are turned over by size while the process runs. No raw control character gets in, whoever chose the words, and
what libraries say at DEBUG (statements with their values, for one) is never written.
"""

from __future__ import annotations

import logging
import os
import sys
import threading
from contextvars import ContextVar
from logging.handlers import RotatingFileHandler
from pathlib import Path
from types import TracebackType
from typing import Any

from nova0.system.log_files import MAX_BYTES, make_folder, opener, plain
from nova0.trace import propagation

LOG = logging.getLogger(__name__)
request: ContextVar[dict[str, Any] | None] = ContextVar("nova0_request", default=None)
"""request_id, project_id, user_id and traceparent of what the current greenlet works for; set at the HTTP edge and
when a mesh call carries a context."""

KEPT = 4  # This many rotated files are kept.
_UNDER_ERROR = "    "  # before each line of a traceback: nothing an error says can pass for a line of its own


def current_project() -> str:
    """Return the project of the request that the current greenlet serves, or an empty text."""
    return str((request.get() or {}).get("project_id") or "")


class _Context(logging.Filter):
    def filter(self, record: logging.LogRecord) -> bool:
        about = request.get() or {}
        words = [str(about[key]) for key in ("request_id", "project_id", "user_id") if about.get(key)]
        words += filter(None, [propagation.shown(about.get(propagation.KEY))])
        record.about = f"[{' '.join(words)}] " if words else ""
        return True


class _Formatter(logging.Formatter):
    """The one place where words become lines."""

    def __init__(self) -> None:
        super().__init__("%(asctime)s.%(msecs)03d %(levelname)s %(name)s %(about)s%(message)s", "%Y-%m-%d %H:%M:%S")

    def formatMessage(self, record: logging.LogRecord) -> str:
        text = super().formatMessage(record)
        if record.args and "\n" in str(record.msg):  # a stack below a line, by our choice: no other newline counts
            first, _, below = text.partition("\n")
            return f"{plain(first)}\n{_indented(below)}"
        return plain(text)

    def formatException(self, error: Any) -> str:
        return _indented(super().formatException(error))

    def formatStack(self, stack_info: str) -> str:
        return _indented(stack_info)


def _indented(text: str) -> str:
    return "\n".join(_UNDER_ERROR + plain(line) for line in text.split("\n"))


class _File(RotatingFileHandler):
    """A file of this process's own, in which standard output and standard error end up, too.

    NAME.log becomes NAME.log.1 and so on when it is full; both descriptors follow to the new file.
    """

    def __init__(self, path: Path, most_bytes: int, kept: int) -> None:
        super().__init__(path, maxBytes=most_bytes, backupCount=kept, encoding="utf-8", errors="backslashreplace")

    def _open(self) -> Any:
        stream = open(self.baseFilename, "a", encoding=self.encoding, errors=self.errors, opener=opener)  # noqa: SIM115
        for descriptor in (1, 2):
            os.dup2(stream.fileno(), descriptor)
        return stream

    def shouldRollover(self, record: logging.LogRecord) -> bool:
        # What others wrote to standard error counts, so the file is asked and not a count of our own.
        if self.stream is None:
            return True
        return os.fstat(self.stream.fileno()).st_size >= self.maxBytes > 0

    def doRollover(self) -> None:
        try:
            super().doRollover()
        except OSError:  # a full or read-only disk: go on in the file there is
            if self.stream is None:
                self.stream = self._open()


def setup(
    level: str = "INFO", path: str | None = None, *, most_bytes: int = MAX_BYTES, kept: int = KEPT, of: str = ""
) -> None:
    """Log to `path`, turned over at `most_bytes` with `kept` old ones beside it, or to standard error. Called once at
    a process's entry.

    `level` is for nova0 and the logger `of`; libraries say what is INFO at least, for below that they write what
    they are given: passwords in statements, tokens in requests.
    """
    handler: logging.Handler
    if path:
        make_folder(Path(path).parent)
        handler = _File(Path(path), most_bytes, kept)
    else:
        handler = logging.StreamHandler(sys.stderr)
    handler.addFilter(_Context())
    handler.setFormatter(_Formatter())
    root = logging.getLogger()
    root.handlers[:] = [handler]
    for name in filter(None, ("nova0", of)):
        logging.getLogger(name).setLevel(level)
    root.setLevel(max(logging.getLogger("nova0").level, logging.INFO))
    logging.getLogger("peewee").setLevel(logging.WARNING)
    logging._srcfile = None  # no line shows these, and each request makes one: the logging HOWTO's "Optimization"
    logging.logThreads = logging.logProcesses = logging.logMultiprocessing = False
    logging.raiseExceptions = False  # a line that can't be written is no reason for a traceback with its arguments
    sys.excepthook = _crashed
    threading.excepthook = lambda crash: _crashed(crash.exc_type, crash.exc_value, crash.exc_traceback)
    sys.unraisablehook = lambda crash: _crashed(crash.exc_type, crash.exc_value, crash.exc_traceback)
    if "gevent" in sys.modules:
        import gevent

        gevent.get_hub().print_exception = _in_greenlet


def _crashed(kind: Any, error: BaseException | None, where: TracebackType | None) -> None:
    if error is not None and issubclass(kind, Exception):
        LOG.critical("unexpected error", exc_info=(kind, error, where))


def _in_greenlet(context: Any, kind: Any, error: Any, where: Any) -> None:
    """Instead of gevent's own words, which show what the greenlet was called with."""
    if isinstance(error, BaseException):
        LOG.error("unexpected error in a greenlet", exc_info=(type(error), error, where))
    elif kind is not None:
        LOG.error("unexpected error in a greenlet: %s", getattr(kind, "__name__", kind))
