"""64 honest clients beside each attack on the door: their p99 is at most twice the p99 without."""

from __future__ import annotations

import pytest

from tests.faults import honest
from tests.faults.processes import Cloud

pytestmark = [pytest.mark.slow, pytest.mark.once]
NOISE_S = 0.1  # a moment in which the machine did something else


@pytest.fixture(scope="module")
def cloud(tmp_path_factory):
    cloud = Cloud(tmp_path_factory.mktemp("cloud"), hosts=0)
    yield cloud.start()
    cloud.stop()


def tried(cloud, name, seconds, noise_s, times):
    """Holds once it does in one of `times`: a moment of the machine's own is no work of the attack."""
    token = cloud.session.headers["X-Auth-Token"]
    for left in reversed(range(times)):
        alone = honest.measured(cloud.url, token, seconds / 4)
        beside = honest.beside(name, cloud.url, token, seconds)
        print(f"{name}: alone {alone}, beside {beside}")
        assert not alone["failed"], alone
        assert not beside["failed"], beside
        held = beside["p99_s"] <= max(2 * alone["p99_s"], noise_s)
        assert held or left, (alone, beside)
        if held:
            return


@pytest.mark.covers("S059")
@pytest.mark.parametrize("name", honest.attacks())
def test_an_attack_slows_nobody_else(cloud, name):
    tried(cloud, name, 60, NOISE_S, times=2)


@pytest.mark.long
@pytest.mark.parametrize("name", honest.attacks())
def test_an_attack_slows_nobody_else_for_ten_minutes(cloud, name):
    tried(cloud, name, 600, 0.0, times=1)
