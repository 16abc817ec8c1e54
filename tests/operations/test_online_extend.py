"""A volume grows while servers have it, and their guests are told."""

from __future__ import annotations

from nova0.controller.volume.servers import growth
from tests.operations import checker
from tests.operations.cases import LIVE
from tests.operations.client import HOST
from tests.operations.test_server_volumes import apart, attach, cinder
from tests.operations.world import CONTROLLER, HOSTS
from tests.waiting import wait_until


def extend(world, volume, size_gb):
    return cinder(world, "POST", f"/volumes/{volume}/action", {"os-extend": {"new_size": size_gb}})


def reported_gb(world, server):
    return [size >> 30 for size in world.guests(world.show(server)[HOST])[server]["grown"].values()]


def events(world, server):
    path = f"/v2.1/servers/{server}/os-instance-actions"
    newest = world.request("GET", path).json()["instanceActions"][0]
    shown = world.request("GET", f"{path}/{newest['request_id']}").json()["instanceAction"]
    return [(newest["action"], one["event"], one["result"]) for one in shown["events"]]


def messages(world, volume):
    listed = cinder(world, "GET", "/messages").json()["messages"]
    return " ".join(one["user_message"] for one in listed if one["resource_uuid"] == volume)


def test_each_guest_that_runs_is_notified_and_each_server_gets_its_action(world):
    kind = {"name": "shared", "extra_specs": {"multiattach": "<is> True"}}
    assert cinder(world, "POST", "/types", {"volume_type": kind}).ok
    volume, servers = world.new_volume(volume_type="shared"), [world.boot(host=host) for host in HOSTS]
    for server in servers:
        attach(world, server, volume)
    world.do(servers[2], "os-stop")
    assert extend(world, volume, 3).status_code == 202
    world.wait_idle()
    assert (world.volume(volume)["status"], [reported_gb(world, one) for one in servers]) == ("in-use", [[3], [3], []])
    assert [events(world, one) for one in servers] == [[("extend_volume", "compute_extend_volume", "Success")]] * 3


def test_a_guest_that_migrates_meanwhile_is_notified_where_it_arrives(world):
    volume, _, server, (source, _) = apart(world)
    with world.held("offer_incoming") as reached:
        world.act(server, "os-migrateLive", LIVE)
        reached()
        assert extend(world, volume, 2).status_code == 202
        wait_until(lambda: world.volume(volume)["status"] == "in-use")
        assert "not yet been notified" in extend(world, volume, 3).text
    assert (world.rested(server)[HOST] != source, reported_gb(world, server)) == (True, [2])


def test_a_failure_is_reported_and_a_host_of_an_older_release_is_refused(world, option, monkeypatch):
    volume, _, server, _ = apart(world)
    option("fail", {"extend_volume": "*"}, "fake")
    extend(world, volume, 2)
    assert (world.rested(server)["status"], world.volume(volume)["size"]) == ("ACTIVE", 2)
    assert events(world, server)[0][2] == "Error" and "after a hard reboot" in messages(world, volume)
    assert f"`nova0 restart --hard {server}`" in messages(world, volume)
    monkeypatch.setattr(growth, "SERVICE_VERSION", 999)
    refused = extend(world, volume, 3)
    assert refused.status_code == 409 and "needs an upgrade of nova0 to extend it online: stop server" in refused.text


def test_a_silent_host_owes_it_and_the_volume_grows_no_more_before(world):
    volume, _, server, (host, _) = apart(world)
    world.crash(host, returns=False)
    extend(world, volume, 2)
    world.wait_idle()
    assert "when its host is reachable" in messages(world, volume) and extend(world, volume, 3).status_code == 409
    world.heal()
    checker.settle(world)
    assert reported_gb(world, server) == [2]


def test_no_crash_leaves_a_guest_at_the_old_size(world):
    volume, _, server, _ = apart(world)
    sizes, points, kill = iter(range(2, 99)), [], []

    def on_point(moment, what, host):
        points.append(moment)
        if kill and kill[0] == len(points) - 1:
            world.crash(kill[1] or host, returns=True)

    def grow():
        wait_until(lambda: not world.machines[CONTROLLER].engine._pool)
        points.clear()
        world.on_point, size_gb = on_point, next(sizes)
        assert extend(world, volume, size_gb).status_code == 202
        world.wait_idle()
        world.stop_watching()
        world.heal()
        checker.settle(world)
        assert (world.volume(volume)["status"], reported_gb(world, server)) == ("in-use", [size_gb]), kill

    grow()
    for at, moment in enumerate(list(points)):
        for victim in (CONTROLLER,) if moment == "commit" else (CONTROLLER, None):
            kill[:] = [at, victim]
            grow()
