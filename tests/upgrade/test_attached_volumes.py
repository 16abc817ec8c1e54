"""Tests that volumes stay in use while their hosts are upgraded or rolled back, with real connectors and daemons."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

import pytest

from tests.unit.volumes.conftest import entry, lab, lab_kind  # noqa: F401 - These are fixtures.
from tests.unit.volumes.test_serving import write  # noqa: F401 - This is a fixture.
from tests.upgrade.releases import V0_1_0, Environment
from tests.waiting import wait_until

pytestmark = [pytest.mark.full, pytest.mark.once]
# This program runs the agents of two hosts with the old release's own test helpers, and leaves their daemons running.
AGENTS = """
from gevent import monkey, sleep
monkey.patch_all()
import os, pwd, sys
from pathlib import Path
sys.path.append(sys.argv[1])
from nova0.config import CONF
from nova0.host.disk.ownership import Owner
from nova0.host.virt.fake import FakeDriver
from tests.unit.volumes.storage_lab import StorageLab

CONF([], default_config_files=[])
if os.geteuid() == 0:  # The fixture `lab` chooses the same user.
    FakeDriver.owner = lambda self: Owner(pwd.getpwnam("nobody").pw_uid, 4242)
lab = StorageLab(Path(sys.argv[2]), "pool:file")
machines = [lab.host("store"), lab.host("lab1")]
if sys.argv[3] == "attach":
    for host in ("store", "lab1"):
        print(lab.attach(lab.create(), host))
while not all(one._settled for one in machines[0].volumes.drivers["pool"]._servings.values()):
    sleep(0.05)
assert [len(one.connectors.connected()) for one in machines] == [1, 1]
sys.stdout.flush()
os._exit(0)
"""


@pytest.fixture
def old_agents(lab, tmp_path):  # noqa: F811
    """Return a function that stops the lab's agents, runs those of release 0.1.0 once, and returns their output."""
    python = Environment(tmp_path / "old", V0_1_0).python
    environment = {name: value for name, value in os.environ.items() if name != "PYTHONPATH"}

    def run(action: str) -> list[str]:
        for host in list(lab.machines):
            lab.kill(host)
        words = [python, "-c", AGENTS, V0_1_0.source(), lab.directory, action]
        done = subprocess.run(words, cwd="/", env=environment, capture_output=True, text=True, timeout=120)
        assert done.returncode == 0, done.stderr
        return done.stdout.split()

    return run


def survive_a_daemon_kill(lab, writers, sockets):  # noqa: F811
    wait_until(lambda: len(lab.daemons()) == len(sockets))
    for writer in writers:
        writer.goes_on()
    lab.kill_daemons()
    for writer, socket in zip(writers, sockets, strict=True):
        writer.goes_on()
        writer.end()
        writer.is_found_in(socket)


def test_connectors_of_the_previous_release_keep_working_after_an_upgrade(lab, write, old_agents):  # noqa: F811
    sockets = [Path(one) for one in old_agents("attach")]
    writers, connectors, daemons = [write(one) for one in sockets], lab.daemons("endpoint=client"), set(lab.daemons())
    for host in ("store", "lab1"):
        lab.host(host)
    wait_until(lambda: daemons.isdisjoint(lab.daemons()))
    survive_a_daemon_kill(lab, writers, sockets)
    assert lab.daemons("endpoint=client") == connectors and len(connectors) == 2


def test_relays_keep_working_with_the_agents_and_daemons_of_the_previous_release(lab, write, old_agents):  # noqa: F811
    sockets = [lab.attach(lab.create(), host) for host in ("store", "lab1")]
    writers, relays, daemons = [write(one) for one in sockets], lab.daemons("endpoint=client"), set(lab.daemons())
    old_agents("adopt")
    assert daemons.isdisjoint(lab.daemons())
    for writer in writers:
        writer.goes_on(20)
    daemons = set(lab.daemons())
    for host in ("store", "lab1"):
        lab.host(host)
    wait_until(lambda: daemons.isdisjoint(lab.daemons()))
    survive_a_daemon_kill(lab, writers, sockets)
    assert lab.daemons("endpoint=client") == relays and len(relays) == 2
