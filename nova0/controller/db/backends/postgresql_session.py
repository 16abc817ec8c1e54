"""Runs statements with a psycopg cursor, and gives up on a server that does not answer."""

from __future__ import annotations

import select
from collections.abc import Sequence
from functools import cached_property, lru_cache
from typing import Any

import psycopg
from gevent import monkey
from psycopg.pq import ExecStatus
from psycopg.waiting import Ready, Wait

from nova0.controller.db.sql.connection import Result

_poll = monkey.get_original("select", "poll")  # The store's threads have no event loop.


class Session(psycopg.Connection[Any]):
    """A connection that closes itself and raises OperationalError if the server is silent for `timeout_s`.

    psycopg has no such timeout, and `statement_timeout` cannot detect a frozen server or a broken network.
    """

    timeout_s: float

    @cached_property
    def _cursor(self) -> psycopg.RawCursor[Any]:
        return psycopg.RawCursor(self)

    def run(self, sql: str, params: Sequence[Any] | None = None) -> Result:
        """Return the result. Without parameters, `sql` may hold several statements, and the first one's is returned."""
        cursor = self._cursor
        if params:
            cursor.execute(_numbered(sql), [_plain(value) for value in params])
        else:
            cursor.execute(sql.encode(), prepare=False)
        if (answer := cursor.pgresult) is None or answer.status != ExecStatus.TUPLES_OK:
            return Result([], None, cursor.rowcount)
        # `cursor.description` also looks up the type of each column, which takes longer than a short query.
        names = [((answer.fname(number) or b"").decode(),) for number in range(answer.nfields)]
        return Result(cursor.fetchall(), names, cursor.rowcount)

    def wait(self, gen: Any, *args: Any, **options: Any) -> Any:
        """Drive one of psycopg's generators, which yield the events that they need from the socket."""
        poller = _poll()
        try:
            wanted = next(gen)
            while True:
                events = (select.POLLIN if wanted & Wait.R else 0) | (select.POLLOUT if wanted & Wait.W else 0)
                poller.register(self.pgconn.socket, events)
                if not (ready := poller.poll(self.timeout_s * 1000)):
                    self.close()
                    raise psycopg.OperationalError(f"no response for {self.timeout_s:.1f} s")
                [(_, events)] = ready
                is_readable, is_writable = events & ~select.POLLOUT, events & select.POLLOUT
                wanted = gen.send((Ready.R if is_readable else 0) | (Ready.W if is_writable else 0))
        except StopIteration as end:
            return end.value


@lru_cache(512)
def _numbered(sql: str) -> bytes:
    """Replace each ? with $1, $2 and so on. No statement has one inside a string."""
    first, *others = sql.split("?")
    return (first + "".join(f"${number}{part}" for number, part in enumerate(others, 1))).encode()


def _plain(value: Any) -> Any:
    """Convert enum members to their values, and replace NUL, which PostgreSQL cannot store in a string."""
    if isinstance(value, str):
        return str.replace(value, "\0", "\ufffd")
    return int(value) if isinstance(value, int) and not isinstance(value, bool) else value
