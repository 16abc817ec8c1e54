"""A connection to PostgreSQL that takes the statements SQLite takes, and never waits longer than its time-out."""

from __future__ import annotations

import math
import time
from itertools import cycle
from typing import Any

import gevent
import peewee
import psycopg
from psycopg.conninfo import conninfo_to_dict
from psycopg.pq import TransactionStatus
from psycopg.types.numeric import IntLoader

from nova0.controller.db.backends.postgresql_session import Session
from nova0.controller.db.read_budget import ReadBudget, ReadTooCostly
from nova0.controller.db.sql.connection import Connection
from nova0.controller.db.store import StoreUnavailable

OLDEST = 15
MAX_PREPARED = 400
MIN_CHARGED_S = 0.1  # A faster statement is not charged to a budget, because its time is mostly latency and load.
_CANCELED = "57014"
# Every transaction that writes holds this table's lock: shared with the others, or alone. LOCK takes no snapshot, so
# who had to wait sees what those before did.
BEGIN_ALONE = "BEGIN ISOLATION LEVEL SERIALIZABLE; LOCK TABLE schema_version IN SHARE ROW EXCLUSIVE MODE"
BEGIN_SHARED = "BEGIN ISOLATION LEVEL SERIALIZABLE; LOCK TABLE schema_version IN ROW EXCLUSIVE MODE"
# A process that stands still in a transaction can hold up the others for this many milliseconds.
LIMIT_IDLE_TIME = "SET LOCAL idle_in_transaction_session_timeout = 5000"
_OUTSIDE_SCHEMA = {"schema_version", "store_writer", "leader_lease", "known_controller", "shared_setting"}
_last_primary: dict[str, int] = {}  # For each URL with several hosts, the position of the one that was last reached.
_FIRST_TABLES = """
    SELECT pg_advisory_xact_lock(hashtext('nova0'));
    CREATE TABLE IF NOT EXISTS schema_version (number INTEGER NOT NULL);
    CREATE TABLE IF NOT EXISTS store_writer (id TEXT PRIMARY KEY, commits BIGINT NOT NULL, mark BIGINT NOT NULL);
    CREATE SEQUENCE IF NOT EXISTS commit_mark MINVALUE 0;
    SELECT nextval('commit_mark')
"""
_SETTINGS = """
    SET jit = off; SET standard_conforming_strings = on; SET extra_float_digits = 3; SET lock_timeout = 0;
    SET default_transaction_isolation = 'read committed';
    SET plan_cache_mode = force_custom_plan;  -- A generic plan for an almost empty table would outlive its growth.
    SET random_page_cost = 1.1;  -- a store fits in memory: else a page's addresses are found by reading them all
    SET client_connection_check_interval = 500;  -- ms: what we have given up on shall not go on there
    SELECT set_config('synchronous_commit', 'on', false) WHERE current_setting('synchronous_commit') = 'off'
"""
_NUMBERED = (
    "SELECT table_name, column_name FROM information_schema.columns "
    "WHERE table_schema = current_schema() AND is_identity = 'YES'"
)
_AWAY = ("the database is unreachable", "start PostgreSQL, or correct the option store")
_RIGHTS = ("the database role lacks a required privilege", "ALTER DATABASE ... OWNER TO nova0's role")
_REFUSED = {  # SQLSTATE, or its class -> (what it is, the operator's remedy)
    "08": _AWAY,
    "57": _AWAY,
    "25P03": _AWAY,  # this process stood still in a transaction, which the server ended
    "53100": ("the database disk is full", "free space on the PostgreSQL server"),
    "53": ("the database is out of memory or connections", "see PostgreSQL's log; lower store_connections"),
    "58": ("the database disk is failing", "see PostgreSQL's log"),
    "42501": _RIGHTS,
    "3F000": _RIGHTS,
    "N0001": ("another controller has become the leader", "retry the request"),
}
_NOT_LET_IN = {  # a failed connection has no SQLSTATE: words of its message -> as above
    "password": ("database authentication failed", "correct the password in the URL's passfile (mode 0600)"),
    "pg_hba.conf": ("database authentication failed", "add this machine to pg_hba.conf"),
    "does not exist": ("the database or role does not exist", "createuser ROLE; createdb --owner ROLE DATABASE"),
    "permission denied for": _RIGHTS,
    "read-only": ("the database is read-only", "promote the standby, or set the option store to the primary"),
    "too many": _REFUSED["53"],
}


class PostgresqlConnection(Connection, peewee.PostgresqlDatabase):
    """`timeout_s`: for the answer to one statement. `failure` is the last error of a statement, also where a closure
    has caught it. Raises StoreUnavailable for a URL that cannot be read."""

    dialect = "postgresql"
    string_agg = "string_agg"
    param = "?"
    limits_idle_time = False  # If it is True, a frozen process cannot keep the exclusive lock.

    def __init__(self, url: str, timeout_s: float) -> None:
        try:
            given: dict[str, Any] = conninfo_to_dict(url)
            place = ":".join(str(given[name]) for name in ("host", "port") if given.get(name, "").strip(","))
            if "@" in place + given.get("dbname", ""):  # the rest of a password with @ or / in it
                raise ValueError
        except (psycopg.ProgrammingError, ValueError):  # libpq's own words would repeat the password
            remedy = "use postgresql://USER@HOST:PORT/DATABASE, and encode @, / and % in a password as %40, %2F and %25"
            raise StoreUnavailable("the database URL is invalid", remedy, full=False) from None
        self.shown = f"postgresql://{place}/{given.get('dbname', '')}"
        self.timeout_s = timeout_s
        self.failure: Exception | None = None
        self._statement_limit = _statement_limit(None)
        self._options = {
            "target_session_attrs": "read-write",  # of several hosts, the primary
            "connect_timeout": max(2, math.ceil(timeout_s / 3)),
            **given,
            "application_name": "nova0",
            "client_encoding": "UTF8",
        }
        super().__init__(self.shown, thread_safe=False, prefer_psycopg3=True)

    def _connect(self) -> Session:
        # The last primary is tried first, because each dead host before it would cost the whole connection timeout.
        lists = {
            name: str(self._options[name]).split(",") for name in ("host", "hostaddr", "port") if name in self._options
        }
        first = _last_primary.get(self.shown, 0)
        rotated: dict[str, Any] = {name: ",".join(values[first:] + values[:first]) for name, values in lists.items()}
        try:
            made = Session.connect(autocommit=True, **self._options | rotated)
        finally:
            if not (hub := gevent.get_hub()).main_hub:  # made for this thread while it waited; it holds descriptors
                hub.destroy(destroy_loop=True)
        made.timeout_s, made.prepared_max = self.timeout_s, MAX_PREPARED
        made.adapters.register_loader("numeric", IntLoader)  # sums of integers
        try:
            self._check_server(made.info)
            made.run(_SETTINGS)
        except BaseException:
            made.close()
            raise
        for position, (host, port) in enumerate(
            zip(lists.get("host", ()), cycle(lists.get("port", [""])), strict=False)
        ):
            if host == made.info.host and port in ("", str(made.info.port)):
                _last_primary[self.shown] = position
        return made

    def _check_server(self, server: psycopg.ConnectionInfo) -> None:
        version, encoding = server.server_version // 10_000, server.parameter_status("server_encoding")
        if version < OLDEST:
            raise self._unavailable(f"PostgreSQL {version} is not supported", f"upgrade it to {OLDEST} or later")
        if encoding != "UTF8":
            raise self._unavailable(
                f"the database encoding {encoding} is not supported", "createdb --encoding UTF8 --template template0"
            )

    def execute_sql(self, sql: str, params: Any = None) -> Any:
        if budget := self.budget:
            budget.check()
        self.statements += 1
        began = time.monotonic()
        try:
            session = self.connection()
            session.timeout_s = self.timeout_s
            with peewee.__exception_wrapper__:  # type: ignore[attr-defined]
                result = session.run(sql, params)
        except peewee.PeeweeException as error:
            if budget and sqlstate(error) == _CANCELED:
                budget.server_s += time.monotonic() - began
                if budget.is_spent():
                    self.failure = ReadTooCostly(budget.limit_s)
                    raise self.failure from None
            self.failure = self.failure or error
            raise
        if budget and (elapsed_s := time.monotonic() - began) > MIN_CHARGED_S:
            budget.server_s += elapsed_s
        return result

    def begin_reading(self, budget: ReadBudget | None = None) -> None:
        self._statement_limit = _statement_limit(budget)
        begin = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY"
        self.execute_sql(f"{begin}; {self._statement_limit}" if budget else begin)

    def limit_statements(self, budget: ReadBudget | None) -> None:
        """Let the server cancel each later statement of this read transaction that alone exceeds the budget."""
        if (wanted := _statement_limit(budget)) != self._statement_limit:
            self._statement_limit = wanted
            self.execute_sql(wanted)

    def begin_alone(self) -> None:
        if not self._has("schema_version"):
            self.execute_sql(_FIRST_TABLES)
        self.execute_sql(f"{BEGIN_ALONE}; {LIMIT_IDLE_TIME}" if self.limits_idle_time else BEGIN_ALONE)

    def begin_limited(self) -> None:
        """Begin an ordinary transaction that the server ends if this process stands still."""
        self.execute_sql(f"BEGIN; {LIMIT_IDLE_TIME}")

    def abandon(self) -> None:
        if not self.is_closed() and self.connection().info.transaction_status != TransactionStatus.IDLE:
            try:
                self.execute_sql("ROLLBACK")
            except peewee.PeeweeException:
                self.close()
        self.failure = None

    def table_names(self) -> set[str]:
        found = {name for (name,) in self.rows("SELECT tablename FROM pg_tables WHERE schemaname = current_schema()")}
        return found - _OUTSIDE_SCHEMA if "store_writer" in found else found

    def schema_version(self) -> int:
        if not self._has("store_writer"):
            return 0
        return int(self.rows("SELECT coalesce(max(number), 0) FROM schema_version")[0][0])

    def set_schema_version(self, number: int) -> None:
        self.execute_sql("DELETE FROM schema_version")
        self.execute_sql("INSERT INTO schema_version VALUES (?)", (number,))

    def commit_mark(self) -> int:
        """Of the commits that this transaction sees: the sequence itself is ahead of them."""
        return int(self.rows("SELECT coalesce(max(mark), 0) FROM store_writer")[0][0])

    def set_commit_mark(self, mark: int) -> None:
        self.execute_sql("DELETE FROM store_writer")
        self.execute_sql("INSERT INTO store_writer VALUES ('', 0, ?)", (mark,))
        self.execute_sql(f"ALTER SEQUENCE commit_mark RESTART {mark + 1:d}")
        for table, column in self.rows(_NUMBERED):
            [(last,)] = self.rows(f'SELECT coalesce(max("{column}"), 0) FROM "{table}"')  # noqa: S608 - our own names
            self.execute_sql(f'ALTER TABLE "{table}" ALTER "{column}" RESTART {last + 1:d}')
        self.update_statistics()

    def update_statistics(self) -> None:
        self.execute_sql("ANALYZE " + ", ".join(f'"{name}"' for name in self.table_names()))

    def skip_used_ids(self, table: str) -> None:
        sequence = "pg_get_serial_sequence(?, 'id')"
        query = f'SELECT setval({sequence}, greatest(max(id), nextval({sequence}))) FROM "{table}"'  # noqa: S608
        self.rows(query, (table, table))

    def store_error(self, error: Any) -> Any:
        cause = _cause(error)
        if cause is None:
            return error
        state, words = cause.sqlstate or "", " ".join(str(cause).split())[:300]
        known = _REFUSED.get(state) or _REFUSED.get(state[:2])
        if not state and isinstance(cause, psycopg.OperationalError):
            known = next((found for part, found in _NOT_LET_IN.items() if part in words), _AWAY)
        return self._unavailable(*known, f" ({words})") if known else error

    def _unavailable(self, what: str, remedy: str, detail: str = "") -> StoreUnavailable:
        made = StoreUnavailable(what, remedy, full=False)
        made.args = (f"{self.shown}: {what}{detail}: {remedy}",)
        return made

    def _has(self, table: str) -> bool:
        return bool(self.rows("SELECT to_regclass(?) IS NOT NULL", (table,))[0][0])


def sqlstate(error: BaseException) -> str:
    """PostgreSQL's code of an error (its manual, appendix A); "" where it is not the server's."""
    return getattr(_cause(error), "sqlstate", None) or ""


def _statement_limit(budget: ReadBudget | None) -> str:
    return f"SET LOCAL statement_timeout = {math.ceil(budget.limit_s * 1000) if budget else 'DEFAULT'}"


def _cause(error: Any) -> psycopg.Error | None:
    cause = getattr(error, "orig", None)
    return cause if isinstance(cause, psycopg.Error) else None
