"""The monitor waits for the hosts after the controller's start, and bounds the issues of one check."""

import pytest

from nova0.controller.alerts import monitor
from nova0.controller.db.operation_tables import FactRow
from nova0.controller.health import issues, machines
from nova0.controller.health.issues import Issue
from nova0.system import clock
from nova0.system.tasks import Tasks
from tests.operations.world import CONTROLLER, HOSTS


@pytest.fixture
def poll(world):
    """Return a function that runs the checks once, and returns the texts of the stored issues."""
    made = monitor.Monitor(world.machines[CONTROLLER].services, "lab1", Tasks())
    yield lambda: made.poll() or [one.item.what for one in world.store.read(issues.records).values()]
    made.stop()
    world.store.write(lambda: FactRow.delete_by_id(issues.RECORDS_FACT))


def test_no_issue_begins_while_a_host_may_still_be_starting(world, poll, monkeypatch):
    liveness = world.machines[CONTROLLER].services.hosts
    others = [one for one in liveness.all() if one.host != HOSTS[0]]
    monkeypatch.setattr(liveness, "all", lambda: others)
    monkeypatch.setattr(issues, "find", lambda _: {"tasks": [Issue("controller", "it fails", "fix it")]})
    monkeypatch.setattr(clock, "uptime_s", lambda: machines.BOOT_GRACE_S - 1)
    assert poll() == []
    monkeypatch.setattr(clock, "uptime_s", lambda: machines.BOOT_GRACE_S + 1)
    assert poll() == ["it fails"]


def test_one_issue_stands_for_those_beyond_the_limit(poll, monkeypatch):
    many = [Issue(f"host{number}", "it fails", "fix it") for number in range(monitor.MAX_PER_CHECK + 50)]
    monkeypatch.setattr(issues, "find", lambda _: {"tasks": many})
    assert poll() == ["it fails"] * monitor.MAX_PER_CHECK + ["more issues: 50"]


def test_a_check_that_fails_resolves_none_of_its_issues(world, poll, monkeypatch):
    for issue in (Issue("lab2", "it is full", "", key="full"), Issue("controller", "bug", "", key=issues.CHECK_FAILED)):
        monkeypatch.setattr(issues, "find", lambda _, issue=issue: {"disk_space": [issue]})
        poll()
    assert [one.is_present for one in world.store.read(issues.records).values()] == [True, True]
