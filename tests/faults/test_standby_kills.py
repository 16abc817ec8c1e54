"""Kills a real controller under load, and reads everything that its standby then lists.

The simulation repeats this with many seeds, as its case `promotion_under_load`.
"""

import os
import random

import pytest

from tests.aws.clouds import ISOLATED
from tests.faults.lab import tracebacks
from tests.faults.test_standby import wait_for_loss
from tests.faults.writers import promote_under_load
from tests.machine import FakeMachine

pytestmark = pytest.mark.once


@pytest.fixture
def pair(tmp_path, monkeypatch):
    for name, value in ISOLATED.items():
        monkeypatch.setenv(name, value)
    first, second = machines = [FakeMachine(tmp_path / f"lab{number}") for number in (1, 2)]
    try:
        first.run("up", "--daemon", "--port", first.port)
        second.join(first.run("token").stdout)
        first.run("standby", "add", "lab2")
        yield machines
        assert not tracebacks(machines)
    finally:
        for one in machines:
            one.kill()


def test_a_promoted_standby_is_the_cloud_at_one_instant(pair):
    seed = int(os.environ.get("NOVA0_SEED", random.randrange(10**6)))
    print(f"NOVA0_SEED={seed}")
    first, second = pair
    promote_under_load(first, second, seed, lambda: (first.kill(), wait_for_loss(second)))
