"""The store in PostgreSQL: serializable transactions, run again after a conflict or a lost connection.

Processes write side by side. A transaction that loses a conflict runs again alone, so none loses twice. Each process
counts its commits in a row of its own (`store_writer`), in the commit itself: by it one that lost its connection learns
whether the last commit happened, and whether the server it finds has all the earlier ones.
"""

from __future__ import annotations

import os
import time
import uuid
from collections.abc import Callable
from functools import partial

import peewee
from gevent import monkey

from nova0.controller.db.backends.postgresql_connection import (
    BEGIN_ALONE,
    BEGIN_SHARED,
    LIMIT_IDLE_TIME,
    PostgresqlConnection,
    sqlstate,
)
from nova0.controller.db.sql.connection import DATABASE, Connection
from nova0.controller.db.store import CommitUnknown, Store, StoreDamaged, StoreUnavailable, Topic
from nova0.system.threads import Job

_sleep = monkey.get_original("time", "sleep")

TWICE = "NOVA0_CLOSURES_TWICE"  # in the environment, for tests: every closure is run, rolled back and run again
PAUSE_S = 0.05  # between two tries to reach the server
MIGRATION_S = 600.0  # for one statement of a start
# A longer wait for a row lock counts as a conflict. The server would look for a deadlock only after a second.
_LIMIT_LOCK_TIME = "SET LOCAL lock_timeout = 50"
# Serialization, deadlock, row lock; and a unique value, which another may have taken since the closure saw it free.
_CONFLICTS = ("40001", "40P01", "55P03", "23505")
_READ_ONLY = "25006"
_COMMIT = """
    INSERT INTO store_writer SELECT '{id}', {commits:d}, nextval('commit_mark')
    WHERE pg_current_xact_id_if_assigned() IS NOT NULL
    ON CONFLICT (id) DO UPDATE SET commits = excluded.commits, mark = excluded.mark RETURNING mark;
    COMMIT
"""
# A takeover needs the exclusive lock, so the epoch cannot change between this check and the commit.
_CHECK_EPOCH = """DO $$ BEGIN IF NOT EXISTS (SELECT FROM leader_lease WHERE epoch = {:d}) THEN
    RAISE 'the epoch has changed' USING ERRCODE = 'N0001'; END IF; END $$"""
# A write, so that its commit waits for a synchronous standby as the one in doubt did not.
_RECALL = "UPDATE store_writer SET commits = commits WHERE id = ? RETURNING commits, mark"
_REACHED = "SELECT max(mark), max(commits) FILTER (WHERE id = ?) FROM store_writer"
_LEAVE = """
    WITH gone AS (DELETE FROM store_writer WHERE id = ? RETURNING mark) INSERT INTO store_writer SELECT '', 0, mark
    FROM gone ON CONFLICT (id) DO UPDATE SET mark = greatest(store_writer.mark, excluded.mark)
"""


class PostgresqlStore(Store):
    """At most `connections`, each made when it is first needed. A closure waits `timeout_s` for a server that is away,
    silent or full."""

    writes_together = 32  # PostgreSQL slows down for everybody beyond 64 savepoints in a transaction

    def __init__(self, url: str, connections: int, timeout_s: float, epoch: int = 0) -> None:
        self._timeout_s, self._check_epoch = timeout_s, [_CHECK_EPOCH.format(epoch)] if epoch else []
        self._twice = bool(os.environ.get(TWICE))
        self._id, self._commits = uuid.uuid4().hex, 0
        self._in_doubt: list[Job] | None = None  # whose commit was sent and not answered
        self._failing: dict[Connection, StoreUnavailable] = {}
        writing, *reading = (PostgresqlConnection(url, timeout_s) for _ in range(connections))
        super().__init__(writing, reading)

    def size(self) -> int:
        return int(self.read(lambda: DATABASE.rows("SELECT pg_database_size(current_database())"))[0][0])

    def shrink(self) -> bool:
        """PostgreSQL's autovacuum sees to it."""
        return False

    def _open(self, connection: PostgresqlConnection) -> None:  # type: ignore[override]
        connection.connect()
        connection.timeout_s, connection.limits_idle_time = MIGRATION_S, bool(self._check_epoch)
        super()._open(connection)
        connection.timeout_s = self._timeout_s

    def _end(self) -> None:
        super()._end()
        DATABASE.execute_sql(_LEAVE, (self._id,))

    def _look(self, connection: PostgresqlConnection, jobs: list[Job]) -> None:
        def attempt() -> None:
            if connection.is_closed():
                self._has_everything(connection)
            connection.begin_reading(jobs[0].tags.get("budget"))
            shared: dict[object, object] = {}
            for job in jobs * (2 if self._twice else 1):
                job.tags["shared"] = shared
                connection.limit_statements(job.tags.get("budget"))
                self._run_read(connection, job)
                if self._statement_failed(connection, job):
                    connection.abandon()
                    connection.begin_reading()
                    shared = {}
            connection.execute_sql("COMMIT")  # A rollback would make psycopg drop its prepared statements.

        self._with_retries(connection, jobs, attempt)

    def _commit(self, connection: PostgresqlConnection, jobs: list[Job]) -> None:
        try:
            self._with_retries(connection, jobs, partial(self._attempt, connection, jobs))
        except StoreUnavailable as error:
            if self._in_doubt is jobs and not isinstance(error, StoreDamaged):
                raise CommitUnknown(error) from error
            raise

    def _attempt(self, connection: PostgresqlConnection, jobs: list[Job]) -> None:
        if connection.is_closed() and self._recall(connection, jobs):
            return
        try:
            self._transact(connection, jobs, alone=False)
        except peewee.PeeweeException as error:
            if sqlstate(error) == _READ_ONLY:
                raise StoreUnavailable("the database is read-only", "make it writable", full=False) from error
            if sqlstate(error) not in _CONFLICTS:
                raise
            connection.abandon()
            self._transact(connection, jobs, alone=True)

    def _transact(self, connection: PostgresqlConnection, jobs: list[Job], *, alone: bool) -> None:
        self._in_doubt = None
        self._begin(connection, alone=alone)
        of_all = (_READ_ONLY,) if alone else (_READ_ONLY, *_CONFLICTS)
        if self._twice:
            connection.execute_sql("SAVEPOINT first")
            self._run_each(connection, jobs, of_all)
            connection.execute_sql("ROLLBACK TO first")
        self._run_each(connection, jobs, of_all)
        if all(job.error is not None for job in jobs):
            return
        self._in_doubt = jobs
        wrote = connection.rows(_COMMIT.format(id=self._id, commits=self._commits + 1))
        self._in_doubt = None
        self._commits += bool(wrote)
        self._committed(jobs, wrote[0][0] if wrote else None)

    def _begin(self, connection: PostgresqlConnection, *, alone: bool) -> None:
        begin = [BEGIN_ALONE] if alone else [BEGIN_SHARED, _LIMIT_LOCK_TIME]
        connection.execute_sql("; ".join([*begin, LIMIT_IDLE_TIME, *self._check_epoch]))

    def _run_each(self, connection: PostgresqlConnection, jobs: list[Job], of_all: tuple[str, ...]) -> None:
        for job in jobs:
            if len(jobs) > 1:
                connection.execute_sql("SAVEPOINT job" if job is jobs[0] else "RELEASE job; SAVEPOINT job")
            self._run(job)
            self._statement_failed(connection, job, of_all)
            if job.error is not None and len(jobs) > 1:
                connection.execute_sql("ROLLBACK TO job")

    @staticmethod
    def _statement_failed(connection: PostgresqlConnection, job: Job, of_all: tuple[str, ...] = ()) -> bool:
        """Whether one of that closure did, which is then its error. Raises what concerns the whole transaction:
        trouble of the server's, and the SQLSTATEs `of_all`."""
        failure, connection.failure = connection.failure, None
        if failure is None:
            return False
        if sqlstate(failure) in of_all or connection.store_error(failure) is not failure:
            raise failure
        job.error = job.error or failure
        return True

    def _recall(self, connection: PostgresqlConnection, jobs: list[Job]) -> bool:
        """On a new connection: whether these were committed by the old one. Alone, so that what the old one has open
        is over."""
        self._begin(connection, alone=True)
        self._has_everything(connection)
        [(commits, mark)] = connection.rows(_RECALL, (self._id,)) or [(0, 0)]
        connection.execute_sql("COMMIT")
        happened, self._commits = commits > self._commits, commits
        in_doubt, self._in_doubt = self._in_doubt, None
        if happened and in_doubt is jobs:
            self._committed(jobs, mark)
        elif happened:  # after its callers had given up
            for topic in Topic:
                self.publish(topic)
        return happened and in_doubt is jobs

    def _has_everything(self, connection: PostgresqlConnection) -> None:
        """Raises StoreDamaged where the server lacks commits that it had acknowledged."""
        known = self._mark, self._commits  # before it is asked: they grow meanwhile
        [found] = connection.rows(_REACHED, (self._id,))
        if any(ours > (theirs or 0) for ours, theirs in zip(known, found, strict=True)):
            raise StoreDamaged(
                self.shown,
                "the database lacks commits that were acknowledged, so it may be a lagging standby or a restored "
                "backup",
                "configure the correct server, or restart nova0 to continue with this one (docs/how-to/postgresql.md)",
            )

    def _with_retries(self, connection: PostgresqlConnection, jobs: list[Job], attempt: Callable[[], None]) -> None:
        """Again and again while the server is in trouble, until the time of the closure that came first is over."""
        deadline = jobs[0].tags["since"] + self._timeout_s
        while True:
            connection.timeout_s = self._timeout_s
            if trouble := self._failing.get(connection):
                connection.timeout_s = deadline - time.monotonic()
                if connection.timeout_s < PAUSE_S:
                    raise trouble.with_traceback(None)
            try:
                attempt()
            except (peewee.PeeweeException, StoreUnavailable) as error:
                connection.close()
                connection.failure = None
                found = connection.store_error(error)
                if isinstance(found, StoreDamaged) or not isinstance(found, StoreUnavailable):
                    raise
                if connection.timeout_s >= self._timeout_s / 2 or time.monotonic() < deadline - PAUSE_S:
                    self._failing[connection] = found  # else our own haste was all that this try has shown
                _sleep(PAUSE_S)
            else:
                self._failing.pop(connection, None)
                connection.timeout_s = self._timeout_s
                return
