"""A server that should run and does not is a health issue, until it runs steadily or a person stops or deletes it."""

import pytest

from nova0.cli.cloud import clouds
from nova0.cli.cloud.cloud import Cloud
from nova0.cli.servers import acting
from nova0.config import CONF
from nova0.controller.compute.hosts import exits
from nova0.controller.db.compute_tables import InstanceRow
from nova0.host.guests import failures
from nova0.host.virt.fake import FakeDriver
from nova0.objects.host import Exits
from tests.operations.test_update_application import KIND, outcome
from tests.operations.test_workflows import OPERATIONS, ended, start
from tests.operations.world import CONTROLLER, HOSTS, PASSWORD
from tests.waiting import wait_until


def issues(world):
    """Return the text of each server's issue after the host's next check."""
    machine = world.machines["lab1"]
    machine.upkeep.look()
    machine.resources.report()
    found = world.request("GET", "/nova0/v1/health-issues").json()["health_issues"]
    return {one["server"]: one["what"] for one in found if one["server"]}


def driver(world):
    return world.machines["lab1"].driver


def crash(world, server):
    driver(world).crash(server)
    world.compare()
    assert world.show(server)["status"] == "SHUTOFF"


def restart_agent(world):
    world.crash("lab1", returns=True)
    assert world.machines["lab1"].adoption.adopted.wait(90)


def test_a_crash_outlasts_restarts_of_nova0_and_ends_when_the_server_runs_steadily(world, monkeypatch):
    server, other = world.boot(host="lab1"), world.boot(host="lab1")
    world.do(other, "os-stop")
    crash(world, server)
    assert issues(world) == {server: f"server {world.show(server)['name']} has failed: it crashed"}
    driver(world).cut_power(server)  # The hypervisor forgets why the guest is off.
    restart_agent(world)
    world.crash(CONTROLLER, returns=True)
    assert "has failed: it crashed" in issues(world)[server]
    world.do(server, "os-start")
    assert "it has been started again" in issues(world)[server]
    monkeypatch.setattr(failures, "STEADY_S", 0)
    assert not issues(world)


def test_a_person_dismisses_the_failure_of_a_stopped_server(world):
    server, deleted = world.boot(host="lab1"), world.boot(host="lab1")
    assert world.request("DELETE", f"/nova0/v1/servers/{server}/failure").status_code == 409
    for one in (server, deleted):
        crash(world, one)
    assert issues(world).keys() == {server, deleted}
    cloud = Cloud(clouds.entry(world.url, "admin", PASSWORD))
    cloud.sign_in()
    cloud.token = world.session.headers["X-Auth-Token"]
    assert [one.said for one in acting.stop(cloud, [server])] == ["is stopped already"]
    assert [one.said for one in acting.delete(cloud, [deleted])] == ["is gone"]
    assert not issues(world)
    restart_agent(world)
    assert not issues(world)
    world.do(server, "os-start")
    assert not issues(world)


def test_a_guest_that_had_crashed_before_the_upgrade_is_no_issue(world):
    server, running = world.boot(host="lab1"), world.boot(host="lab1")
    crash(world, server)
    world.kill("lab1")
    (world.host_dirs["lab1"] / "instances-records" / failures.FILE).unlink()
    world.start("lab1")
    assert world.machines["lab1"].adoption.adopted.wait(90) and not issues(world)
    restart_agent(world)
    world.compare()
    assert not issues(world)
    world.do(server, "os-start")
    for one in (server, running):
        crash(world, one)
    assert issues(world).keys() == {server, running}


def test_a_guest_that_cannot_start_is_an_issue_until_it_starts(world, request):
    server = world.boot(host="lab1")
    world.do(server, "os-stop")
    CONF.set_override("fail", {"start": "*"}, group="fake")
    request.addfinalizer(lambda: CONF.clear_override("fail", group="fake"))
    world.request("POST", f"/v2.1/servers/{server}/action", {"os-start": None})
    wait_until(lambda: "it could not be started (" in issues(world).get(server, ""))
    world.wait_idle()
    CONF.clear_override("fail", group="fake")
    world.do(server, "reboot", {"type": "HARD"})
    assert not issues(world)


def test_a_failure_moves_with_its_server_and_a_failed_start_is_a_new_issue(world, request):
    def keys():
        for machine in (world.machines[host] for host in HOSTS):
            machine.upkeep.look()
            machine.resources.report()
        return [(one.host, one.key) for one in exits.issues(world.services)]

    crash(world, server := world.boot(host="lab1"))
    assert keys() == [("lab1", "down")]
    world.do(server, "migrate", {"host": "lab2"})
    world.do(server, "confirmResize")
    assert keys() == [("lab2", "down")]
    CONF.set_override("fail", {"start": "*"}, group="fake")
    request.addfinalizer(lambda: CONF.clear_override("fail", group="fake"))
    world.request("POST", f"/v2.1/servers/{server}/action", {"os-start": None})
    wait_until(lambda: keys() == [("lab2", "cannot start")], keys)
    world.wait_idle()
    CONF.clear_override("fail", group="fake")
    world.do(server, "reboot", {"type": "HARD"})
    assert keys() == []


def test_a_crash_loop_is_one_issue_with_few_writes_and_a_successful_exit_is_none(world, monkeypatch):
    looping, job, once = (world.boot(host="lab1", imageRef=world.application_image) for _ in range(3))
    guests, writes = world.machines["lab1"].guests, []
    driver(world).exit_program(job, 0, restarts=True)
    driver(world).exit_program(once, 0)
    assert not issues(world)
    monkeypatch.setattr(guests.records, "keep_file", lambda name, body: writes.append(name))
    for _ in range(100):
        driver(world).exit_program(looping, 3, restarts=True)
        guests.failures.check()
    assert len(writes) == 7
    [(server, what)] = issues(world).items()
    assert server == looping and what.endswith("is failing: its program exited with status 3")
    listed = {one["server_id"]: one for one in world.request("GET", "/nova0/v1/server-exits").json()["server_exits"]}
    counts = {id: (one["restarts"], one["last_status"]) for id, one in listed.items()}
    assert counts == {looping: (100, 3), job: (1, 0), once: (0, 0)} and world.show(looping)["status"] == "ACTIVE"
    world.do(looping, "os-stop")
    assert not issues(world)


def test_a_member_sees_only_its_own_failures_and_a_host_speaks_only_for_its_own_servers(world, monkeypatch):
    server, elsewhere = world.boot(host="lab1"), world.boot(host="lab2")
    crash(world, server)
    resources = world.machines["lab1"].resources
    own = resources._exits
    monkeypatch.setattr(resources, "_exits", lambda: own() | {elsewhere: Exits(failure="it is made up")})
    assert issues(world).keys() == {server}
    member, project = world.users.as_user("demo", "demo"), world.show(server)["tenant_id"]

    def seen():
        paths = ("health-issues", "server-exits", f"servers/{server}/exits")
        answers = [
            member.session.get(f"{world.url}/nova0/v1/{one}", headers={"X-Auth-Token": member.token}) for one in paths
        ]
        assert not any("lab1" in one.text for one in answers)
        return ["it crashed" in one.text for one in answers]

    assert seen() == [True] * 3
    world.store.write(lambda: InstanceRow.change({"uuid": server}, project_id="another"))
    assert seen() == [False] * 3
    world.store.write(lambda: InstanceRow.change({"uuid": server}, project_id=project))


@pytest.mark.parametrize("is_older_host", [False, True], ids=["reported", "older host"])
def test_an_update_notices_an_exit_under_a_restart_policy(world, monkeypatch, is_older_host):
    server, image = world.boot(host="lab1", imageRef=world.application_image), world.new_application_image("1")
    log = []
    if is_older_host:
        monkeypatch.setattr(failures.Failures, "exits", lambda *_: None)

    def console_log(*_):
        log.append(b"nova0: the program ended on error (3)\n")
        return b"".join(log)

    monkeypatch.setattr(FakeDriver, "console_log", console_log)
    id = start(world, KIND, {"server_id": server, "image_id": image, "watch_s": 600})
    if not is_older_host:
        wait_until(lambda: "watching" in world.request("GET", f"{OPERATIONS}/{id}").json()["operation"]["stage"])
        driver(world).exit_program(server, 3, restarts=True)
    assert outcome(ended(world, id)) == ("failed", "crashed") and bool(log) == is_older_host
