"""Guest agents that are late or silent, played by a mock. tests/vm/test_stalled_agent.py has a real one."""

from __future__ import annotations

from contextlib import nullcontext
from unittest.mock import MagicMock

import gevent
import pytest
from gevent.event import Event

libvirt = pytest.importorskip("libvirt")

from nova0.host.virt.libvirt import guest_xml  # noqa: E402
from nova0.host.virt.libvirt.domain import backup  # noqa: E402
from nova0.host.virt.libvirt.driver import LibvirtDriver  # noqa: E402
from nova0.objects.errors import DriverError  # noqa: E402

pytestmark = pytest.mark.quick


class Silent(libvirt.libvirtError):
    def get_error_code(self):
        return libvirt.VIR_ERR_AGENT_UNRESPONSIVE


class TimedOut(libvirt.libvirtError):
    def get_error_code(self):
        return 112  # This is VIR_ERR_AGENT_COMMAND_TIMEOUT, which older bindings lack.


@pytest.fixture
def copy(monkeypatch, tmp_path):
    """`copy(thaws)`: of a guest that does not answer its freeze, and its thaws like that. How many it was sent."""
    monkeypatch.setattr(backup, "LOOK_S", 0)
    monkeypatch.setattr(backup.copies, "make_empty", lambda *_: None)

    def copied(thaws, must_quiesce=False):
        domain = MagicMock()
        domain.XMLDesc.return_value = f"<target name='{guest_xml.AGENT_CHANNEL}' state='connected'/>"
        domain.jobInfo.return_value = [libvirt.VIR_DOMAIN_JOB_NONE]
        domain.jobStats.return_value = {"type": libvirt.VIR_DOMAIN_JOB_COMPLETED}
        domain.fsFreeze.side_effect, domain.fsThaw.side_effect = Silent(""), thaws
        backup.copy(lambda work: work(domain), nullcontext(), tmp_path / "copy", None, must_quiesce, lambda: None)
        return domain.fsThaw.call_count

    return copied


def test_a_guest_that_freezes_late_is_thawed_when_it_answers_again(copy):
    assert copy([Silent("")] * 4 + [1]) == 5


@pytest.mark.parametrize("error", [Silent, TimedOut])
def test_of_one_that_never_answers_its_user_learns_what_to_do(copy, error):
    with pytest.raises(DriverError, match="may have frozen the file systems: reboot"):
        copy(error(""))


def test_an_image_that_requires_quiescing_is_not_copied_without(copy):
    with pytest.raises(DriverError, match="os_require_quiesce"):
        copy([0, 0], must_quiesce=True)


def test_silent_agents_leave_libvirtd_room_for_others(monkeypatch, tmp_path):
    driver, answers, calls = LibvirtDriver("lab1", "c1", tmp_path, connection_uri="test:///default"), Event(), []
    monkeypatch.setattr(driver.connection, "call", lambda step, work: (calls.append(step), answers.wait()))
    asking = [gevent.spawn(driver.set_password, str(number), "root", "x") for number in range(10)]
    gevent.idle()
    at_once = len(calls)
    answers.set()
    gevent.joinall(asking, raise_error=True)
    assert 0 < at_once < 5 and len(calls) == 10
