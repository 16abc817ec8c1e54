"""Many guests of a host unassigned at once, over the real mesh: by a controller that lies, and by an honest one."""

from __future__ import annotations

import json

import pytest

from tests import stores
from tests.faults.processes import Cloud
from tests.waiting import wait_until

SERVERS = 5
WITHOUT_DELETES = """\
from nova0.controller.conductor import removals
removals.Removals.ask = lambda *_: None
"""


@pytest.fixture
def cloud(tmp_path):
    made = Cloud(tmp_path)
    made.start()
    yield made
    made.stop()


def booted(cloud):
    servers = [cloud.boot(f"s{number}") for number in range(SERVERS)]
    for server in servers:
        assert cloud.rested(server)["status"] == "ACTIVE"
    return servers


def nova0(cloud, *words, code=0):
    return cloud.hosts[0].run(*words, code=code).stdout


@pytest.mark.covers("S293")
def test_a_lying_controller_gets_no_guest_removed_until_a_person_says_so(cloud, tmp_path):
    servers = booted(cloud)
    cloud.controller.end()
    stores.sql(cloud.store, "UPDATE instance SET host = 'elsewhere', generation = generation + 3")
    stores.sql(cloud.store, "DELETE FROM claim")
    (tmp_path / "lies").mkdir()
    (tmp_path / "lies/sitecustomize.py").write_text(WITHOUT_DELETES)
    cloud.controller.options["PYTHONPATH"] = str(tmp_path / "lies")
    cloud.controller.start()

    def doubts():
        return [guest["kept"] for guest in json.loads(nova0(cloud, "guests", "--json"))]

    wait_until(lambda: doubts() == ["moved"] * SERVERS, "all are in doubt", timeout_s=90)
    cloud.hosts[0].kill()
    cloud.hosts[0].start()
    assert cloud.guests()["lab1"] == sorted(servers)
    assert f"{SERVERS} guests are orphaned" in nova0(cloud, "doctor", "--fake", code=None)
    nova0(cloud, "guests", "release", code=2)  # nobody to ask
    nova0(cloud, "guests", "release", "not-an-id", "--yes", code=1)
    assert cloud.guests()["lab1"] == sorted(servers)
    assert json.loads(nova0(cloud, "guests", "release", servers[0], "--yes", "--json"))["released"] == [servers[0]]
    assert cloud.guests()["lab1"] == sorted(servers[1:])
    assert f"{SERVERS - 1} guests were removed" in nova0(cloud, "guests", "release", "--yes")
    assert cloud.guests()["lab1"] == []


@pytest.mark.covers("S293")
def test_a_host_back_from_a_fence_is_emptied_by_an_honest_controller(cloud):
    servers = booted(cloud)
    cloud.hosts[0].kill()
    fence = {"host": "lab1", "binary": "nova-compute", "forced_down": True}
    assert cloud.session.put(f"{cloud.url}/v2.1/os-services/force-down", json=fence).status_code == 200
    for server in servers[:-1]:
        assert cloud.delete(server)
    wait_until(lambda: not cloud.unfinished(), "settled without the host", timeout_s=180)
    assert cloud.guests()["lab1"] == sorted(servers)
    cloud.session.put(f"{cloud.url}/v2.1/os-services/force-down", json=fence | {"forced_down": False})
    cloud.hosts[0].start()
    wait_until(
        lambda: cloud.guests()["lab1"] == [servers[-1]],
        "what was deleted meanwhile is gone, the other is not",
        timeout_s=180,
    )
    assert [guest["kept"] for guest in json.loads(nova0(cloud, "guests", "--json"))] == [""]
