"""`nova0 doctor` warns about the versions of etcd and Patroni that the failover guide calls unsafe."""

import pytest

from nova0.cli.checks import patroni
from nova0.config import CONF
from nova0.controller.db.backends import factory  # noqa: F401 - It declares the option `store`.
from nova0.drivers.findings import Look

pytestmark = pytest.mark.once


@pytest.fixture
def levels(tmp_path, monkeypatch):
    def run(name, output):
        (tmp_path / name).write_text(f"#!/bin/sh\necho '{output}'\n")
        (tmp_path / name).chmod(0o755)
        return [(one.subject, one.level) for one in patroni.check(Look(tmp_path))]

    monkeypatch.setenv("PATH", str(tmp_path))
    CONF.set_override("store", "postgresql://nova0@db/nova0")
    yield run
    CONF.clear_override("store")


@pytest.mark.parametrize(
    ("output", "level"),
    [
        *((f"etcd Version: {one}\nGo Version: go1.22.1", "warning") for one in ("3.3.40", "3.4.30", "3.5.0", "3.5.12")),
        *((f"etcd Version: {one}\nGo Version: go1.22.1", "ok") for one in ("3.4.31", "3.5.13", "3.6.0")),
        *((f"patroni {one}", "warning") for one in ("2.1.7", "3.0.2", "crashed")),
        *((f"patroni {one}", "ok") for one in ("3.0.3", "3.1.0", "4.0.6")),
    ],
)
def test_unsafe_versions_cause_a_warning(levels, output, level):
    name = output.split()[0]
    assert levels(name, output) == [(name, level)]


def test_a_cloud_on_sqlite_does_not_depend_on_these_programs(levels):
    CONF.clear_override("store")
    assert levels("patroni", "patroni 3.0.2") == []
