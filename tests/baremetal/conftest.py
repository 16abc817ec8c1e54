"""Fixtures for the tests of the bare-metal drivers."""

import pytest

from nova0.host.virt.baremetal import machine
from tests.baremetal.simulated import HARDWARE
from tests.unit.host.conftest import option  # noqa: F401


@pytest.fixture(autouse=True)
def fast_and_empty(monkeypatch, option):  # noqa: F811
    monkeypatch.setattr(machine, "POLL_INTERVAL_S", 0.05)
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    option("http_port", 0, "baremetal")
    HARDWARE.clear()
