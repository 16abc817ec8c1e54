"""How the host runs Ceph's programs. `tests/vm/test_debian13_ceph.py` runs the delay unit under systemd."""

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
    assert units.error == ("Access denied" if is_attempted else "")


def test_a_crash_is_reported_instead_of_the_last_line_of_its_log():
    log = "*** Caught signal (Aborted) **\n--- end dump of recent events ---"
    with pytest.raises(VolumeError, match=r"has crashed: Caught signal \(Aborted\)"):
        admin.run("sh", "-c", 'echo "$0" >&2; exit 1', log)
