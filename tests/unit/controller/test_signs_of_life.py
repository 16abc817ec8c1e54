"""A boot test passes only on a sign of life, and fails only on clear evidence."""

import pytest

from nova0.controller.recovery.signs_of_life import Expectation, Observation, judge
from nova0.objects.diagnostics import FileSystem, GuestCounters
from nova0.objects.host import GuestInfo
from nova0.objects.states import GUEST_POWERED_OFF, PowerState

pytestmark = pytest.mark.quick
MIB = 1 << 20
OFF = {"power": PowerState.SHUTDOWN, "reason": GUEST_POWERED_OFF}
PANIC = b"[ 2.1] Kernel panic - not syncing: no init"


def result(kind="machine", elapsed_s=300, console=b"", read=0, written=0, agent=False, **more):
    power, reason = more.pop("power", PowerState.RUNNING), more.pop("reason", "")
    guest = GuestInfo(uuid="a", generation=1, power_state=power, reason=reason)
    counters = GuestCounters(
        disk_read_bytes=read, disk_write_bytes=written, file_systems=(FileSystem("/", 1, 2),) * agent
    )
    expected = Expectation(kind=kind, timeout_s=300, **{"was_running": True, "loads_system_from_disk": True} | more)
    outcome = judge(expected, Observation(elapsed_s=elapsed_s, guest=guest, console=console, counters=counters))
    return outcome and outcome.result


@pytest.mark.parametrize(
    ("seen", "expected"),
    [
        ({"elapsed_s": 5, "console": b"Debian 12\r\n\r\nweb login: "}, "passed"),
        ({"elapsed_s": 5, "agent": True}, "passed"),
        ({"elapsed_s": 60, "written": MIB}, "passed"),
        ({"agent": True, "was_running": False}, "passed"),
        ({"elapsed_s": 5, "written": 50 * MIB}, None),
        ({"elapsed_s": 5, "read": 512}, None),
        ({"elapsed_s": 5, "console": b"[ 1.0] iscsi login: timed out"}, None),
        ({"read": 512}, "failed"),
        ({"written": 50 * MIB, "console": b"web login: " + PANIC}, "failed"),
        ({"power": PowerState.CRASHED, "reason": "lab1: the guest's kernel panicked: check the console"}, "failed"),
        ({"read": 512, "was_running": False}, "not tested"),
        ({"read": 512, "loads_system_from_disk": False}, "not tested"),
        ({"read": 40 * MIB, "written": 1024}, "not tested"),
        ({}, "not tested"),
        ({"written": 50 * MIB, "power": PowerState.PAUSED}, "not tested"),
        (OFF, "not tested"),
        ({"kind": "container", "elapsed_s": 5}, None),
        ({"kind": "container", "elapsed_s": 30}, "passed"),
        ({"kind": "container", **OFF}, "failed"),
        ({"kind": "container", "power": PowerState.SHUTDOWN}, "not tested"),
        ({"kind": "application", "elapsed_s": 5, "console": b"login: " + PANIC}, None),
        ({"kind": "application", "elapsed_s": 30}, "passed"),
        ({"kind": "application", **OFF}, "not tested"),
    ],
)
def test_the_result_follows_from_the_observation(seen, expected):
    assert result(**seen) == expected
