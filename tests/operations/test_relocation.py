"""A server that cannot mirror its volumes moves with them: checks, crashes, failures and cancellation."""

import pytest

from nova0.controller.servers import driver_support
from nova0.controller.volume.operations.migrate import Migrate
from nova0.objects.capabilities import MOUNT, Capabilities, Operation
from nova0.objects.errors import DriverError
from tests.operations.client import HOST
from tests.operations.test_workflows import OPERATIONS, crash_at_commit, ended, servers_on_lab1, start
from tests.operations.world import HOSTS

POOL = "os-vol-host-attr:host"
CONTAINERS = Capabilities(
    driver="lxc", volume_kind=MOUNT, operations=tuple(set(Operation) - {Operation.LIVE_MIGRATION})
)
TASKS = {
    "drain": lambda server: ("drain", {"host": "lab1", "restart": True}),
    "migrate": lambda server: ("migrate-server", {"server_id": server, "cold": True}),
}


@pytest.fixture
def app(world, monkeypatch):
    """Return a server on lab1 that the controller takes for a container, followed by its two volumes there."""
    pools(world, *HOSTS)
    [server] = servers_on_lab1(world, 1)
    volumes = []
    for name in "ab":
        body = {"volume": {"size": 1, "name": name}, "OS-SCH-HNT:scheduler_hints": {"local_to_instance": server}}
        volumes.append(world.request("POST", "/volume/v3/volumes", body).json()["volume"]["id"])
        world.wait_idle()
        world.attach_volume(server, volumes[-1])
        world.wait_idle()
    monkeypatch.setattr(driver_support, "driver_of", lambda row: CONTAINERS)
    yield server, *volumes
    pools(world, *HOSTS)


def pools(world, *enabled):
    for one in world.request("GET", "/volume/v3/os-services?binary=cinder-volume").json()["services"]:
        how = "enable" if one["host"].partition("@")[0] in enabled else "disable"
        world.request("PUT", f"/volume/v3/os-services/{how}", {"host": one["host"], "binary": "cinder-volume"})


def places(world, app):
    """Return the server's status, and the hosts of the server and its volumes."""
    server = world.show(app[0])
    return server["status"], server[HOST], *(world.volume(id)[POOL].partition("@")[0] for id in app[1:])


def actions(world, server):
    listed = world.request("GET", f"/v2.1/servers/{server}/os-instance-actions").json()["instanceActions"]
    return [one["action"] for one in reversed(listed) if one["action"] not in ("create", "attach_volume")]


def errors(operation):
    return " ".join([operation["error"] or "", *(one["error"] for one in operation["results"])])


@pytest.mark.parametrize("task", TASKS)
@pytest.mark.parametrize(
    "number", [pytest.param(n, marks=() if n == 28 else pytest.mark.full) for n in range(1, 62, 3)]
)
def test_the_server_stays_stopped_until_its_volumes_have_moved_despite_a_crash(world, app, task, number):
    crashed = crash_at_commit(world, number)
    operation = ended(world, start(world, *TASKS[task](app[0])))
    assert crashed() and (operation["status"], operation["done"], operation["total"]) == ("done", 3, 3), operation
    status, *hosts = places(world, app)
    assert status == "ACTIVE" and len(set(hosts)) == 1 and hosts[0] != "lab1"
    assert actions(world, app[0]) == ["stop", "migrate", "confirmResize", "start"]


@pytest.mark.parametrize("task", TASKS)
def test_nothing_happens_unless_every_step_can_succeed(world, app, task):
    pools(world, "lab1")
    assert "its volume a cannot move" in errors(ended(world, start(world, *TASKS[task](app[0]))))
    pools(world, *HOSTS)
    world.only("lab1")
    assert "No valid host" in errors(ended(world, start(world, *TASKS[task](app[0]))))
    assert places(world, app) == ("ACTIVE", "lab1", "lab1", "lab1") and actions(world, app[0]) == []
    assert world.sql("SELECT count(*) FROM migration WHERE instance_uuid = ?", app[0]) == [(0,)]


@pytest.mark.parametrize("host", HOSTS[1:])
def test_the_destination_is_a_host_that_also_takes_the_volumes(world, app, host):
    pools(world, host)
    assert ended(world, start(world, *TASKS["migrate"](app[0])))["status"] == "done"
    assert places(world, app) == ("ACTIVE", host, host, host)


def test_a_drain_splits_a_server_from_its_volumes_only_as_a_last_resort(world, app):
    pools(world, "lab3")
    world.only("lab2")
    assert ended(world, start(world, *TASKS["drain"](app[0])))["status"] == "done"
    assert places(world, app) == ("ACTIVE", "lab2", "lab3", "lab3")


@pytest.mark.parametrize("task", TASKS)
def test_the_server_runs_again_after_a_failed_copy(world, app, task, monkeypatch):
    def fail(self):
        raise DriverError("the disk is broken")

    monkeypatch.setattr(Migrate, "export", fail)
    operation = ended(world, start(world, *TASKS[task](app[0])))
    assert operation["status"] == "failed" and errors(operation).count("the disk is broken") == 2
    assert places(world, app)[0] == "ACTIVE"


@pytest.mark.parametrize("task", TASKS)
def test_a_cancellation_leaves_no_server_stopped_or_split(world, app, task):
    with world.held("receive_disk") as reached:
        id = start(world, *TASKS[task](app[0]))
        reached()
        assert world.request("POST", f"{OPERATIONS}/{id}/cancel").status_code == 202
    assert ended(world, id)["status"] == "cancelled"
    status, *hosts = places(world, app)
    assert status == "ACTIVE" and len(set(hosts)) == 1


def test_a_stopped_server_stays_stopped_and_its_volumes_follow_it(world, app):
    world.do(app[0], "os-stop")
    assert ended(world, start(world, "drain", {"host": "lab1"}))["status"] == "done"
    status, *hosts = places(world, app)
    assert status == "SHUTOFF" and len(set(hosts)) == 1 and hosts[0] != "lab1"


def test_the_volume_of_a_running_container_is_refused_before_anything_is_copied(world, app):
    server, volume, _ = app

    def migrate():
        return world.request("POST", f"/volume/v3/volumes/{volume}/action", {"os-migrate_volume": {"host": "lab2"}})

    refusal = migrate()
    assert refusal.status_code == 400 and f"`nova0 stop {server}`" in refusal.text
    assert world.sql("SELECT count(*) FROM operation WHERE subject = ? AND kind = 'volume.migrate'", volume) == [(0,)]
    world.do(server, "os-stop")
    assert migrate().status_code == 202
    world.wait_idle()
    assert places(world, app) == ("SHUTOFF", "lab1", "lab2", "lab1")
    [remote] = world.request("GET", "/nova0/v1/host-dependencies").json()["host_dependencies"]
    assert remote["must_stop"]
