"""The options of the database. They can be read before any database driver is imported."""

from __future__ import annotations

import importlib
import sys

from oslo_config import cfg

from nova0.config import CONF, declare

declare(
    [
        cfg.StrOpt(
            "store",
            secret=True,
            help="URL of a PostgreSQL database (version 15 or later): postgresql://USER@HOST/DATABASE. Any libpq URL "
            "is accepted, including multiple hosts (docs/how-to/postgresql.md). Default: SQLite, in "
            "STATE_PATH/store.sqlite.",
        ),
        cfg.IntOpt(
            "store_connections",
            default=4,
            min=2,
            max=64,
            help="Maximum PostgreSQL connections per process. One is used for writes and the others for reads.",
        ),
        cfg.FloatOpt(
            "store_read_budget_s",
            default=3.0,
            min=0.1,
            max=3600,
            help="Seconds of work that one database read of an API request may take. The request then fails with HTTP "
            "503, so that it cannot delay other projects. With PostgreSQL, keep this below store_timeout_s.",
        ),
        cfg.FloatOpt(
            "store_timeout_s",
            default=10.0,
            min=0.1,
            help="Seconds that a request waits when PostgreSQL is down, unresponsive or out of connections, before it "
            "fails with HTTP 503.",
        ),
    ]
)


def skip_unused_drivers() -> None:
    """Import peewee without the drivers of database servers if this process will only use SQLite.

    Peewee imports every driver that is installed, and psycopg alone takes 9 MiB.
    """
    if CONF.store:
        return
    hidden = {"psycopg", "psycopg2", "pymysql", "MySQLdb"} - sys.modules.keys()
    sys.modules.update(dict.fromkeys(hidden))  # type: ignore[arg-type]
    try:
        importlib.import_module("peewee")
    finally:
        for name in hidden:
            del sys.modules[name]
