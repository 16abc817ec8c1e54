"""Verifies the work and the imports that a controller on SQLite skips."""

from __future__ import annotations

import subprocess
import sys
from contextlib import closing

import pytest

from nova0.controller.db.backends.sqlite import SqliteStore
from nova0.controller.db.store import is_first_in_commit
from nova0.system.threads import Job

pytestmark = pytest.mark.once
IMPORTS = """
import sys
from nova0.config import CONF
from nova0.controller.db.backends import options
CONF.set_override("store", sys.argv[1] or None)
options.skip_unused_drivers()
import nova0.controller.db.backends.factory
print("psycopg" in sys.modules)
"""


def test_work_is_shared_within_a_commit_unless_it_was_rolled_back(tmp_path):
    def works():
        return is_first_in_commit("key")

    def fails():
        raise ValueError(works())

    jobs = [Job(function, {"after": []}, None) for function in (fails, works, works)]
    with closing(SqliteStore(tmp_path / "store.sqlite")) as store:
        store.maintain(lambda: store._commit(store._connections[0], jobs))
        assert [job.value for job in jobs] == [None, True, False]
        assert store.write(works)


@pytest.mark.parametrize("url", ["", "postgresql:///nova0"])
def test_the_driver_of_postgresql_is_imported_only_if_it_is_configured(url):
    assert subprocess.check_output([sys.executable, "-c", IMPORTS, url], text=True).strip() == str(bool(url))
