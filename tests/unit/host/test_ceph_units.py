"""The unit that delays the stop of Ceph's monitor. `tests/vm/test_debian13_ceph.py` runs it under systemd."""

import pytest

from nova0.host.ceph import admin
from nova0.host.ceph.units import Units
from nova0.objects.errors import VolumeError


@pytest.mark.parametrize(
    ("change", "state", "is_attempted"),
    [
        (Units.add_delay, "inactive", True),
        (Units.add_delay, "active", False),
        (Units.remove_delay, "active", True),
        (Units.remove_delay, "inactive", False),
    ],
)
def test_only_a_change_that_is_needed_and_fails_is_logged(monkeypatch, caplog, change, state, is_attempted):
    def run(*command):
        if "show" in command:
            return f"{state}\n"
        raise VolumeError("Access denied")

    monkeypatch.setattr(admin, "run", run)
    units = Units("0123456789")
    units._has_systemd = True
    change(units)
    assert ("nova0-ceph-01234567-delay.service" in caplog.text and "Access denied" in caplog.text) == is_attempted
