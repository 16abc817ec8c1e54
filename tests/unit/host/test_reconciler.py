"""The reconciler merges requests and retries, and exposed ports follow users even after a restore."""

from uuid import uuid4

import pytest
from gevent.event import Event

from nova0.host.exposure.feature import Exposure
from nova0.host.features import reconciler
from nova0.mesh.errors import Busy
from nova0.objects.network.exposed import ExposedPort
from nova0.system.tasks import Tasks
from tests.waiting import wait_until

pytestmark = pytest.mark.quick


def test_the_requests_during_a_run_cause_one_more_run():
    runs, may_end = [], Event()
    subject = reconciler.Reconciler("lab1", "things", lambda: runs.append(1) or may_end.wait(), Tasks())
    first = subject.request()
    wait_until(lambda: runs)
    [later] = {subject.request() for _ in range(5)}
    may_end.set()
    assert later is not first and (first.get(), later.get()) == ("", "")
    assert len(runs) == 2 and not subject.is_active


def test_the_pauses_between_failures_grow_and_each_cause_is_logged_once(monkeypatch, caplog):
    def work():
        if errors:
            raise errors.pop(0)

    errors, pauses = [*[Busy("later")] * 6, KeyError("bug")], []
    subject = reconciler.Reconciler("lab1", "things", work, Tasks())
    monkeypatch.setattr(subject, "_requested", type("Recording", (Event,), {"wait": lambda _, s: pauses.append(s)})())
    assert subject.request().get() == "later"
    wait_until(lambda: not subject.is_active)
    assert pauses == [1, 2, 4, 8, 16, 30, 30]
    assert [bool(one.exc_info) for one in caplog.records if one.levelname == "WARNING"] == [False, True]


def test_closing_ends_the_run_and_releases_all_who_wait():
    started = Event()
    subject = reconciler.Reconciler("lab1", "things", lambda: started.set() or Event().wait(), Tasks())
    running = subject.request()
    started.wait()
    waiting = subject.request()
    subject.close()
    assert running.get() and waiting.get() == subject.request().get() == "lab1 is stopping" and not subject.is_active


def test_users_can_expose_and_close_ports_before_a_restored_database_is_accepted(lab, monkeypatch):
    def known_after(*names):
        lab.conductor.ports = tuple(ports[name] for name in names)
        exposure.refresh()
        return {name for name, port in ports.items() if port.id in exposure.known.ports}

    values = {"project_id": "p", "host": "other", "host_port": 80, "server_host": "lab1", "port": 80}
    ports = {name: ExposedPort(id=str(uuid4()), server_id=str(uuid4()), **values) for name in "abcd"}
    monkeypatch.setattr(Exposure, "min_interval_s", 0)
    exposure = lab.host().feature(Exposure)
    assert known_after("a", "b") == {"a", "b"}
    with monkeypatch.context() as patch:
        patch.setattr(exposure.bus, "store_mismatch", lambda: "restored")
        assert known_after("a", "c") == {"a", "b"}  # The backup lacks b, and has c, which was closed later.
        assert known_after("c", "d") == {"b", "d"}
    assert known_after("c", "d") == {"c", "d"}
