"""A look at a server that is about to be done is answered when it is; no other look waits."""

import gevent
import pytest
from served import Http

from nova0.controller.api.application import make_app
from nova0.controller.api.http.server import serve
from nova0.controller.db.changes import long_poll
from tests.waiting import wait_until


@pytest.fixture
def begun(compute):
    """The path of a server whose host does not make it while the test runs."""
    with compute.held("define"):
        yield f"/v2.1/servers/{compute.boot('soon', wait=False)}"


def test_the_first_look_tells_the_end(cloud, compute, monkeypatch):
    monkeypatch.setattr(long_poll, "HOLD_S", 3600.0)
    with compute.held("define"):
        server = f"/v2.1/servers/{compute.boot('soon', wait=False)}"
        look = gevent.spawn(cloud.demo.get, server)
        assert cloud.admin.get("/v2.1/servers/detail?all_tenants=1").json()["servers"][0]["status"] == "BUILD"
        assert not look.ready()
    assert look.get(timeout=60).json()["server"]["status"] == "ACTIVE"
    assert cloud.demo.delete(server).status_code == 204
    assert cloud.demo.get(server).status_code == 404


def test_what_takes_long_is_waited_for_once(cloud, begun, monkeypatch):
    monkeypatch.setattr(long_poll, "HOLD_S", 0.5)
    assert cloud.demo.get(begun).json()["server"]["status"] == "BUILD"
    held, wait = [], long_poll.LongPoll.wait
    monkeypatch.setattr(long_poll.LongPoll, "wait", lambda *args: held.append(wait(*args)) or held[-1])
    for _ in range(5):
        assert cloud.demo.get(begun).json()["server"]["status"] == "BUILD"
    assert held == [False] * 5


def test_who_prefers_not_to_wait_is_answered_at_once(cloud, begun, monkeypatch):
    monkeypatch.setattr(long_poll, "HOLD_S", 60.0)
    with gevent.Timeout(20):
        shown = cloud.demo.get(begun, headers={"Prefer": "wait=0"})
    assert shown.json()["server"]["OS-EXT-STS:task_state"]


def test_no_more_than_some_looks_are_held(cloud, begun, monkeypatch):
    monkeypatch.setattr(long_poll, "MOST", 1)
    monkeypatch.setattr(long_poll, "HOLD_S", 60.0)
    first = gevent.spawn(cloud.demo.get, begun)
    server = begun.rpartition("/")[2]
    wait_until(lambda: server in cloud.services.long_poll._held.values(), "the first request is held")
    assert cloud.admin.get(begun).json()["server"]["status"] == "BUILD"
    assert not first.ready()
    first.kill()


def test_a_held_look_is_answered_though_there_is_no_room_for_more_connections(cloud, compute, monkeypatch):
    monkeypatch.setattr(long_poll, "HOLD_S", 60.0)
    door = serve(make_app(cloud.services), "127.0.0.1", 0, per_address=2)
    first, *others = (Http(f"http://127.0.0.1:{door.port}", cloud.demo.token) for _ in range(4))
    with compute.held("define"):
        server = compute.boot("soon", wait=False)
        look = gevent.spawn(first.get, f"/v2.1/servers/{server}")
        while server not in cloud.services.long_poll._held.values():
            gevent.sleep(0.01)
        assert [other.get("/v2.1/flavors").status_code for other in others] == [200] * 3
        assert not look.ready()
    assert look.get(timeout=30).status_code == 200
    door.stop(0.1)
