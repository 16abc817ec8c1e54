"""Runs statements through libpq directly, because a psycopg cursor adds much CPU time to short statements."""

from __future__ import annotations

import select
import time
from collections.abc import Sequence
from functools import lru_cache
from typing import Any

import psycopg
from gevent import monkey
from psycopg.adapt import PyFormat, Transformer
from psycopg.errors import error_from_result
from psycopg.pq import ConnStatus, ExecStatus, TransactionStatus
from psycopg.pq.abc import PGresult

from nova0.controller.db.sql.connection import Result

_poll = monkey.get_original("select", "poll")  # The poll of gevent costs more than a statement.

MAX_KNOWN = 1000  # When this many different statements have run, all prepared ones are dropped.
PREPARE_AFTER = 3
# A plan that was made for an almost empty table reads the whole table, and the server keeps it until the next ANALYZE.
MAX_PLAN_AGE_S = 3.0
_FAILED, _HAS_ROWS, _SYNC = int(ExecStatus.FATAL_ERROR), int(ExecStatus.TUPLES_OK), int(ExecStatus.PIPELINE_SYNC)


class Statements:
    """Runs the statements of one open connection, and prepares those that are repeated.

    A statement without an answer after `timeout_s` closes the connection. Errors are those of psycopg.
    """

    def __init__(self, connection: psycopg.Connection[Any], timeout_s: float) -> None:
        self.timeout_s = timeout_s
        self._connection, self._libpq, self._values = connection, connection.pgconn, Transformer(connection)
        self._socket, self._poller = self._libpq.socket, _poll()
        self._poller.register(self._socket, select.POLLIN)
        self._runs: dict[tuple[str, Any], int] = {}
        self._names: dict[tuple[str, Any], bytes] = {}
        self._columns: dict[str, list[tuple[str]]] = {}
        self._planned_at = time.monotonic()
        self._is_committing = False

    def commit_without_waiting(self) -> None:
        """Send COMMIT. The next `run` reads its answer, and raises its error."""
        self._libpq.send_query(b"COMMIT")
        self._is_committing = True

    def run(self, sql: str, params: Sequence[Any] | None = None, before: Sequence[str] = ()) -> Result:
        """Return the result. Without parameters, `sql` may hold several statements, and the first one's is returned.

        The single statements in `before` run first, in the same round trip. If one fails, its error is raised.
        """
        if self._is_committing:
            self._is_committing = False
            self._answers()
        answer = self._run_with(sql, params, before) if params else self._run_plain(*before, sql)[len(before)]
        if answer.status != _HAS_ROWS:
            if not params and ("ALTER " in sql or "DROP " in sql):  # The result types of statements may have changed.
                self._drop_prepared()
            changed = answer.command_tuples
            return Result([], None, -1 if changed is None else changed)
        self._values.set_pgresult(answer)
        if (columns := self._columns.get(sql)) is None:
            columns = [((answer.fname(number) or b"").decode(),) for number in range(answer.nfields)]
            if params:
                self._columns[sql] = columns
        return Result(self._values.load_rows(0, answer.ntuples, tuple), columns, answer.ntuples)

    def is_in_transaction(self) -> bool:
        return not self._is_committing and self._libpq.transaction_status != TransactionStatus.IDLE

    def _run_plain(self, *statements: str) -> list[PGresult]:
        self._libpq.send_query("; ".join(statements).encode())
        return self._answers()

    def _run_with(self, sql: str, params: Sequence[Any], before: Sequence[str]) -> PGresult:
        libpq = self._libpq
        if time.monotonic() - self._planned_at > MAX_PLAN_AGE_S:
            before, self._planned_at = [*before, "DISCARD PLANS"], time.monotonic()
        values = self._values.dump_sequence([_plain(value) for value in params], [PyFormat.AUTO] * len(params))
        types, formats = self._values.types, self._values.formats
        if not (name := self._names.get((sql, types))):
            if before:  # Preparing can fail, so it must happen inside the transaction or savepoint that these begin.
                self._run_plain(*before)
            name, before = self._prepare(sql, types), ()
        if not before:
            if name:
                libpq.send_query_prepared(name, values, formats)
            else:
                libpq.send_query_params(_numbered(sql), values, types, formats)
            return self._answers()[0]
        libpq.enter_pipeline_mode()
        for statement in before:
            libpq.send_query_params(statement.encode(), None)
        libpq.send_query_prepared(name or b"", values, formats)
        libpq.pipeline_sync()
        return self._answers(in_pipeline=True)[-1]

    def _prepare(self, sql: str, types: Any) -> bytes | None:
        if len(self._runs) >= MAX_KNOWN:
            self._drop_prepared()
        runs = self._runs[sql, types] = self._runs.get((sql, types), 0) + 1
        if runs < PREPARE_AFTER:
            return None
        name = b"s%d" % len(self._names)
        self._libpq.send_prepare(name, _numbered(sql), types)
        self._answers()
        self._names[sql, types] = name
        return name

    def _drop_prepared(self) -> None:
        if self._names:
            self._run_plain("DEALLOCATE ALL")
        self._names.clear()
        self._runs.clear()
        self._columns.clear()

    def _answers(self, *, in_pipeline: bool = False) -> list[PGresult]:
        libpq = self._libpq
        if not libpq.flush():
            self._wait()  # Asking libpq first would release the GIL once more for each statement.
        while libpq.flush():
            self._poller.modify(self._socket, select.POLLIN | select.POLLOUT)
            self._wait()
            self._poller.modify(self._socket, select.POLLIN)
        results: list[PGresult] = []
        while True:
            try:
                while libpq.is_busy():
                    self._wait()
            except psycopg.OperationalError:
                if not any(result.status == _FAILED for result in results):
                    raise
                break  # The server said why it closed the connection.
            if (result := libpq.get_result()) is None:
                if not in_pipeline or libpq.status == ConnStatus.BAD:  # In a pipeline, None ends each statement.
                    break
            elif result.status == _SYNC:
                libpq.exit_pipeline_mode()
                break
            else:
                results.append(result)
        for result in results:
            if result.status == _FAILED:
                error = error_from_result(result)
                raise error if error.sqlstate else psycopg.OperationalError(str(error))
        return results

    def _wait(self) -> None:
        if not self._poller.poll(self.timeout_s * 1000):
            self._connection.close()
            raise psycopg.OperationalError(f"no response for {self.timeout_s:.1f} s")
        self._libpq.consume_input()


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
