"""A host follows the controller's list of load balancers and reports their states."""

from __future__ import annotations

from uuid import uuid4

import pytest
from gevent.event import Event
from msgspec.structs import replace

from nova0.host.balancers import feature as balancers
from nova0.host.balancers.feature import Balancers
from nova0.mesh.errors import Busy
from nova0.objects.errors import NetworkError
from nova0.objects.network.balancers import BalancerView, HealthMonitor, Member, MemberPool, Statistics
from nova0.rpcapi.balancers import BalancerHostAPI
from tests.waiting import wait_until

MEMBER = Member(id=str(uuid4()), address="10.0.0.5", protocol_port=80)
MONITOR = HealthMonitor(type="TCP", delay=1, timeout=1, max_retries=1)


def assign(lab, view=None):
    """Give the host a new load balancer, or the next revision of one."""
    pool = MemberPool(id=str(uuid4()), protocol="TCP", members=(MEMBER,), monitor=MONITOR)
    view = view or BalancerView(id=str(uuid4()), revision=0, port_ids=(str(uuid4()),), vips=("10.0.0.9",))
    lab.conductor.balancers[view.id] = view = replace(view, revision=view.revision + 1, pools=(pool,))
    lab.controller.stub(BalancerHostAPI).balancers_changed("lab1")
    return view


def next_report(lab):
    return wait_until(lambda: lab.conductor.balancer_states).pop(0)


@pytest.fixture
def running(lab):
    """Return a load balancer that the host has applied and reported."""
    machine = lab.host()
    view = assign(lab)
    assert next_report(lab).healthy == {MEMBER.id: True}
    feature = machine.feature(Balancers)
    wait_until(lambda: not (feature.reconciler.is_active or feature._reporter.is_active))
    return feature._running[view.id].balancer


def test_changes_and_removal_are_followed(lab, running):
    assert wait_until(lambda: lab.conductor.reports)[-1].runs_balancers
    assign(lab, running.view)
    assert next_report(lab).revision == 2
    reconciler = lab.machines["lab1"].feature(Balancers)._running[running.view.id].reconciler
    lab.conductor.balancers.clear()
    lab.controller.stub(BalancerHostAPI).balancers_changed("lab1")
    wait_until(lambda: running.view is None and not reconciler.is_active)


def test_a_returning_controller_gets_every_state_again(lab, running):
    lab.net.kill(lab.controller)
    lab.controller_up()
    assert next_report(lab).id == running.view.id


def test_a_returning_host_gives_up_a_load_balancer_that_moved(lab, running):
    lab.net.kill(lab.controller)
    lab.conductor.balancers.clear()
    lab.controller_up()
    wait_until(lambda: running.view is None)


def test_an_outdated_store_removes_nothing(lab, running):
    machine = lab.machines["lab1"]
    machine.bus.store_mismatch = lambda: "restored"
    lab.conductor.balancers.clear()
    assert machine.feature(Balancers).reconciler.request().get() == "restored"
    assert running.view is not None


def test_a_failed_fetch_keeps_the_running_revision_and_is_repeated(lab, running, monkeypatch):
    monkeypatch.setattr(balancers, "RETRY_S", 0.01)
    errors, revisions = [NetworkError("/var/lib/key is missing"), Busy("later")], []

    def fail():
        revisions.append(running.view.revision)
        if errors:
            raise errors.pop()

    lab.conductor.before_answer = fail
    assign(lab, running.view)
    states = next_report(lab), next_report(lab)
    assert [(state.revision, state.error) for state in states] == [(2, balancers.UNREADABLE), (2, "")]
    assert set(revisions) == {1}


def test_a_stalled_load_balancer_delays_no_other(lab, running):
    running.reconcile = Event().wait
    assign(lab, running.view)
    assert assign(lab).id == next_report(lab).id


def test_counters_wait_for_their_interval_but_health_does_not(lab, running):
    sync, state = lab.machines["lab1"].feature(Balancers), running.reconcile()
    counted = replace(state, statistics={str(uuid4()): Statistics(bytes_in=1)})
    sync._counters_due = float("inf")
    assert not sync._is_due(counted)
    assert sync._is_due(replace(state, healthy={MEMBER.id: False}))
    sync._counters_due = 0
    assert sync._is_due(counted)
    assert not sync._is_due(state)
