"""libvirt's words in ours: power states, events, and whether KVM is to be believed."""

import pytest

from nova0.host.virt.libvirt import console_log
from nova0.host.virt.libvirt.domain_state import power_state

pytestmark = pytest.mark.quick

libvirt = pytest.importorskip("libvirt", reason="needs nova0[libvirt]")

ROWS = [
    pytest.param(libvirt.VIR_DOMAIN_NOSTATE, 0, marks=pytest.mark.covers("S262")),
    pytest.param(libvirt.VIR_DOMAIN_RUNNING, 1, marks=pytest.mark.covers("S263")),
    pytest.param(libvirt.VIR_DOMAIN_BLOCKED, 1, marks=pytest.mark.covers("S264")),
    pytest.param(libvirt.VIR_DOMAIN_PAUSED, 3, marks=pytest.mark.covers("S265")),
    pytest.param(libvirt.VIR_DOMAIN_SHUTDOWN, 4, marks=pytest.mark.covers("S266")),
    pytest.param(libvirt.VIR_DOMAIN_SHUTOFF, 4, marks=pytest.mark.covers("S267")),
    pytest.param(libvirt.VIR_DOMAIN_CRASHED, 6, marks=pytest.mark.covers("S268")),
    pytest.param(libvirt.VIR_DOMAIN_PMSUSPENDED, 7, marks=pytest.mark.covers("S269")),
]


@pytest.mark.parametrize("state, shown", ROWS)
def test_each_state_of_a_domain_is_shown_as_novas_power_state(state, shown):
    assert int(power_state(state)) == shown


def test_a_state_of_a_libvirt_to_come_says_nothing():
    assert int(power_state(99)) == 0


def test_events_have_one_word_each_and_a_crash_is_not_a_stop():
    from nova0.host.virt.libvirt.events import kind

    assert kind(libvirt.VIR_DOMAIN_EVENT_STARTED, 0) == "started"
    assert kind(libvirt.VIR_DOMAIN_EVENT_STOPPED, libvirt.VIR_DOMAIN_EVENT_STOPPED_SHUTDOWN) == "stopped"
    assert kind(libvirt.VIR_DOMAIN_EVENT_STOPPED, libvirt.VIR_DOMAIN_EVENT_STOPPED_CRASHED) == "crashed"
    assert kind(libvirt.VIR_DOMAIN_EVENT_DEFINED, 0) is None


@pytest.mark.parametrize(
    "state, why, errors, words, waits",
    [
        (libvirt.VIR_DOMAIN_RUNNING, libvirt.VIR_DOMAIN_RUNNING_BOOTED, {}, "", False),
        (libvirt.VIR_DOMAIN_PAUSED, libvirt.VIR_DOMAIN_PAUSED_USER, {}, "", False),
        (libvirt.VIR_DOMAIN_PAUSED, libvirt.VIR_DOMAIN_PAUSED_IOERROR,
         {"vda": libvirt.VIR_DOMAIN_DISK_ERROR_NO_SPACE}, "because there is no space for vda", True),
        (libvirt.VIR_DOMAIN_PAUSED, libvirt.VIR_DOMAIN_PAUSED_IOERROR,
         {"vda": libvirt.VIR_DOMAIN_DISK_ERROR_UNSPEC}, "I/O error on vda", False),
        (libvirt.VIR_DOMAIN_PAUSED, libvirt.VIR_DOMAIN_PAUSED_IOERROR, None, "I/O error on its disk", False),
        (libvirt.VIR_DOMAIN_PAUSED, libvirt.VIR_DOMAIN_PAUSED_CRASHED, {}, "panicked", False),
        (libvirt.VIR_DOMAIN_PAUSED, 9999, {}, "", False),
        (libvirt.VIR_DOMAIN_SHUTOFF, libvirt.VIR_DOMAIN_SHUTOFF_SHUTDOWN, {}, "", False),
        (libvirt.VIR_DOMAIN_SHUTOFF, libvirt.VIR_DOMAIN_SHUTOFF_FAILED, {}, "QEMU exited", False),
        (libvirt.VIR_DOMAIN_CRASHED, libvirt.VIR_DOMAIN_CRASHED_PANICKED, {}, "panicked", False),
        (3, 5, {"vdb": 2}, "volume v1 ran out of space", False),
    ],
)  # fmt: skip
def test_why_a_domain_does_not_run_is_said_where_nobody_asked_for_it(state, why, errors, words, waits):
    from nova0.host.virt.libvirt.domain_state import reason

    class Domain:
        def diskErrors(self):
            if errors is None:
                raise libvirt.libvirtError("domain is not running")
            return errors

        def UUIDString(self):
            return "s1"

        def XMLDesc(self):
            disk = "<disk><target dev='vdb'/><serial>v1</serial><alias name='ua-volume-a'/></disk>"
            return f"<domain><devices>{disk}</devices></domain>"

    said, no_space = reason(Domain(), state, why, lambda: b"")
    assert words in said and bool(said) == bool(words) and no_space is waits


def test_a_console_log_is_read_from_its_end_and_kept_small(tmp_path):
    log = tmp_path / "console.log"
    assert console_log.tail(log, 10) == b""
    log.write_bytes(b"0123456789abcdef")
    assert console_log.tail(log, 6) == b"abcdef" and console_log.tail(log, 0) == b""
    assert console_log.trim(log) is False
    log.write_bytes(b"x" * console_log.MOST_BYTES + b"the end")
    assert console_log.trim(log) is True
    assert log.stat().st_size == console_log.KEEP_BYTES and console_log.tail(log, 7) == b"the end"
