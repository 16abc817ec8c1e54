"""Only administrators learn the names and the free capacity of hosts from error messages."""

import re

import pytest

from nova0.controller.db.compute_tables import ActionRow
from nova0.objects.host import Trouble
from tests.operations.test_volume_safety import leave
from tests.operations.world import HOSTS

VERSION = {"X-OpenStack-Nova-API-Version": "2.100"}


@pytest.fixture
def both(world):
    """Return a function that sends a request as an administrator and as a member, and returns the member's answer."""
    member = world.users.as_user("demo", "demo")

    def send(method, path, body=None):
        assert re.search("|".join(HOSTS), world.request(method, path, body).text)
        headers = VERSION | {"X-Auth-Token": member.token}
        text = member.session.request(method, world.url + path, json=body, headers=headers).text
        assert not re.search("|".join(HOSTS), text), text
        return text

    return send


def test_a_failed_placement_names_neither_a_host_nor_its_free_memory(world, both):
    flavor = {"id": "huge", "name": "huge", "vcpus": 1, "ram": 99_000_000, "disk": 1}
    assert world.request("POST", "/v2.1/flavors", {"flavor": flavor}).ok
    assert world.request("PUT", f"/v2.1/os-quota-sets/{world.project}", {"quota_set": {"ram": -1}}).ok
    asked, running = world.create(flavorRef="huge"), world.boot()
    for text in (
        both("GET", f"/v2.1/servers/{asked.server}"),
        both("GET", "/v2.1/servers/detail"),
        both("GET", f"/v2.1/servers/{asked.server}/os-instance-actions/{asked.request_id}"),
        both("POST", f"/v2/servers/{running}/action", {"resize": {"flavorRef": "huge"}}),
    ):
        assert "No valid host was found" in text and "(wanted 99000000 MB of memory)" in text


def test_a_fault_does_not_name_a_host_that_has_left(world, both, monkeypatch):
    server = world.boot(host="lab2")
    with monkeypatch.context() as patch:
        patch.setattr(world.machines["lab2"].resources, "report", lambda: None)
        leave(world, "lab2", server)
        text = both("GET", f"/v2.1/servers/{server}")
    world.machines["lab2"].resources.report()
    world.do(server, "forceDelete")
    assert "left the cluster" in text


def test_errors_of_an_unreachable_host_do_not_name_it(world, both):
    server = world.boot()
    world.cut.update(HOSTS)
    assert "Unable to get the console log" in both(
        "POST", f"/v2.1/servers/{server}/action", {"os-getConsoleOutput": {}}
    )
    wanted = {"exposed_port": {"server_id": server, "port": 80}}
    assert "could not be exposed" in both("POST", "/nova0/v1/exposed-ports", wanted)


def test_a_health_issue_does_not_name_the_host(world, both, monkeypatch):
    server, resources = world.boot(host="lab1"), world.machines["lab1"].resources
    issue = Trouble(what="lab1: the tap is gone", remedy="restart lab1.", server=server)
    monkeypatch.setattr(resources, "_troubles", lambda: [issue])
    resources.report()
    assert "the tap is gone" in both("GET", "/nova0/v1/troubles")


def test_an_action_that_a_host_reported_does_not_name_it(world, both):
    server = world.boot()
    message = "it stopped by itself on lab1"
    world.store.write(lambda: ActionRow.change({"instance_uuid": server}, message=message))
    assert "it stopped by itself" in both("GET", f"/v2.1/servers/{server}/os-instance-actions")
