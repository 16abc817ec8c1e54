"""The store is put back from a backup while guests run on: nothing made since is lost or deleted by mistake."""

from __future__ import annotations

import json
from contextlib import closing

import pytest

from nova0.controller.db.backends import factory
from tests.faults.processes import Cloud
from tests.waiting import wait_until


@pytest.fixture
def cloud(tmp_path):
    made = Cloud(tmp_path, hosts=1)
    try:
        yield made.start()
    finally:
        made.stop()


def back_up(cloud, to):
    done = nova0(cloud, "backup", str(to))
    assert done.returncode == 0, done.stderr


def put_back(cloud, copy):
    cloud.controller.end()
    done = nova0(cloud, "restore", str(copy), "--yes")
    assert done.returncode == 0, done.stderr
    cloud.controller.start()
    wait_until(lambda: cloud.up() == ["lab1"], "the host is back at the controller", timeout_s=120)


def nova0(cloud, *words):
    return cloud.controller.run(*words, code=None)


def agents(cloud):
    return {row["node"]: row for row in json.loads(nova0(cloud, "agents", "--json").stdout)}


@pytest.mark.design("R1", "R6")
def test_after_a_restore_hosts_delete_nothing_until_the_store_is_adopted(cloud, tmp_path):
    """threat: a restored store, or a second one, has live servers destroyed."""
    kept = cloud.boot("kept")
    assert cloud.rested(kept)["status"] == "ACTIVE"
    back_up(cloud, tmp_path / "backup.tar")
    later = cloud.boot("made-after-the-backup")
    assert cloud.rested(later)["status"] == "ACTIVE"
    put_back(cloud, tmp_path / "backup.tar")

    assert cloud.server(later) is None and set(cloud.servers()) == {kept}, "listing works, of what the store knows"
    wait_until(
        lambda: "nova0 store accept" in agents(cloud)["lab1/host"]["detail"],
        "`nova0 agents` says what is wrong",
        timeout_s=120,
    )
    assert cloud.delete(kept), "taken by the API, whose hosts refuse it"
    found = wait_until(
        lambda: s if (s := cloud.server(kept))["status"] == "ERROR" else None, "the delete is refused", timeout_s=120
    )
    assert "nova0 store accept" in found["fault"]["details"] + found["fault"]["message"]
    assert cloud.guests() == {"lab1": sorted([kept, later])}

    done = nova0(cloud, "store", "accept", "--json")
    assert done.returncode == 0 and json.loads(done.stdout)["taken"] == ["lab1/host"], done.stderr
    assert not agents(cloud)["lab1/host"]["detail"]
    assert cloud.delete(kept)
    wait_until(lambda: cloud.server(kept) is None, "deleted", timeout_s=120)
    wait_until(lambda: cloud.guests() == {"lab1": [later]}, "what the store never knew is left alone", timeout_s=120)


@pytest.mark.covers("S065")
def test_a_controller_does_not_start_on_a_later_versions_store(tmp_path):
    cloud = Cloud(tmp_path, hosts=0)
    with closing(factory.connect(cloud.store, write=True)) as store:
        store.set_schema_version(9999)
        done = nova0(cloud, "agent", "run", "controller")
        assert (done.returncode, store.schema_version()) == (1, 9999) and "install the newer nova0" in done.stderr
