"""Crashes a real controller and a real host during an operation, at a point that NOVA0_TEST_SEED draws.

The simulation does this for every operation (tests/simulation/crashes.py).
"""

from __future__ import annotations

import os
import random

import gevent
import pytest

from nova0.controller.conductor import kinds
from nova0.host.virt.fake import FAIL_KEY
from tests.faults.processes import Cloud
from tests.operations import checker
from tests.operations.cases import CASES, OPTIONS, ready_for
from tests.operations.client import Client
from tests.waiting import wait_until

SEED = os.environ.get("NOVA0_TEST_SEED", "0")


class Processes(Client):
    pause_s, timeout_s = 0.03, 270.0

    def __init__(self, cloud: Cloud, fails: str = "") -> None:
        super().__init__()
        self._metadata = {FAIL_KEY: fails} if fails else {}
        self.url, self.session, self.image, self.network = cloud.url, cloud.session, cloud.image, cloud.network
        self.store_location, self.controller_dir = cloud.store, cloud.controller.state
        self.host_dirs = {host.host: host.state for host in cloud.hosts}

    def create(self, **more):
        return super().create(host="lab1", metadata=self._metadata, **more)

    def act(self, server, action, body=None):
        return super().act(server, action, {"host": "lab1"} if action == "unshelve" else body)


@pytest.fixture(scope="module")
def cloud(tmp_path_factory):
    made = Cloud(tmp_path_factory.mktemp("crash"), hosts=2)
    made.controller.options |= {f"NOVA0_{name.upper()}": str(value) for name, value in OPTIONS.items()}
    try:
        yield made.start()
    finally:
        made.stop()


def crashed(cloud, process, name, point, fails=""):
    """The state of the operation at its end; where it is done, the server is as its case says. `fails`: what the
    fake driver is to fail at."""
    client, case = Processes(cloud, fails), CASES[name]
    try:
        server = ready_for(client, case)
        process.end()
        if process in cloud.hosts:  # Otherwise the next wait could mistake the old process for the new one.
            wait_until(lambda: process.host not in cloud.up(), "the host is shown as down", interval_s=0.03)
        process.start(crash_at=point)
        wait_until(lambda: len(cloud.up()) == 2, "both hosts are up", interval_s=0.03)
        asking = gevent.spawn(case.ask, client, server)
        try:
            wait_until(
                process.died, lambda: f"a crash at {point}: {client.sql('SELECT kind, error FROM operation')[-2:]}"
            )
        finally:  # else it would crash in the next test
            process.end()
            process.start()
        asking.get()
        wait_until(lambda: len(cloud.up()) + len(client.fenced) == 2, "both hosts are back", interval_s=0.03)
        checker.settle(client)
        [(state, server)] = client.sql(
            "SELECT state, subject FROM operation WHERE kind = ? ORDER BY id DESC LIMIT 1", case.kind
        )
        assert state != "done" or client.show(server)["status"] == case.ends, point
        assert not fails or client.show(server)["status"] == "ACTIVE", point
        return state
    finally:
        client.clear()
        checker.settle(client)


@pytest.mark.covers("S030", "S216", "S171")
def test_the_controller_crashes(cloud, name="boot"):
    kind, rng = kinds.known()[CASES[name].kind], random.Random(f"{SEED} {name}")
    point = f"{kind.kind}.{rng.choice(kind.steps)}.{rng.choice(('begun', 'done', 'committed'))}"
    assert crashed(cloud, cloud.controller, name, point) == "done", point


@pytest.mark.covers("S030", "S045", "S002", "S295")
def test_its_host_crashes(cloud, name="migrate"):
    point = random.Random(f"{SEED} {name}").choice(("mesh.intent.written", "mesh.answer.before", "mesh.answer.after"))
    crashed(cloud, cloud.hosts[0], name, point)


@pytest.mark.once
@pytest.mark.covers("S030", "S216")
@pytest.mark.full
def test_the_controller_crashes_on_the_way_back(cloud, name="shelve"):
    rng = random.Random(f"{SEED} {name}")
    point = f"{name}.{rng.choice(('begin', 'power_off'))}.undo.{rng.choice(('begun', 'done', 'committed'))}"
    assert crashed(cloud, cloud.controller, name, point, fails="export_disk") == "failed", point
