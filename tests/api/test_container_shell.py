"""The API decides who enters which container, and records it. tests/vm/test_entering_containers.py runs the shells."""

import pytest
from msgspec.structs import replace
from test_consoles import option as option
from test_consoles import stack as stack
from test_consoles import status

from nova0.controller.conductor import instance_actions
from nova0.controller.db.compute_tables import InstanceRow
from nova0.host.virt.fake_consoles import FakeConsoles
from nova0.objects.states import ConsoleKind


@pytest.fixture(scope="module")
def container(cloud, compute):
    """Return a server that the API takes for a container. The simulated host schedules only virtual machines."""
    uuid = compute.boot("box")
    spec = cloud.services.store.read(lambda: InstanceRow.known("uuid", uuid).spec)
    spec = replace(spec, image=replace(spec.image, properties={"hw_vm_mode": "exe"}))
    cloud.services.store.write(lambda: InstanceRow.change({"uuid": uuid}, spec=spec))
    return uuid


@pytest.fixture
def _new_host(monkeypatch):
    monkeypatch.setattr(FakeConsoles, "kinds", lambda self, uuid: [ConsoleKind.SERIAL, ConsoleKind.EXEC])


def path(server):
    return f"/nova0/v1/servers/{server}/shell"


def test_a_machine_and_a_host_of_an_earlier_release_are_refused_by_name(cloud, compute, container):
    assert "is not a container" in cloud.demo.get(path(compute.boot("vm"))).text
    for answer in (cloud.demo.get(path(container)), cloud.demo.post(path(container), None)):
        assert answer.status_code == 501 and "Upgrade it, or use SSH" in answer.text


@pytest.mark.usefixtures("_new_host")
def test_a_shell_is_disabled_with_the_serial_console(cloud, container, option):
    url = cloud.demo.post(path(container), None).json()["url"]
    option("serial_console", "enabled", False)
    assert "serial_console.enabled" in cloud.demo.get(path(container)).text and status(url) == 501


@pytest.mark.usefixtures("_new_host")
def test_the_newest_shells_are_among_the_actions(cloud, container, monkeypatch):
    monkeypatch.setattr(instance_actions, "KEPT_ALIKE", 3)
    assert cloud.demo.get(path(container)).status_code == 204
    assert [status(cloud.demo.post(path(container), None).json()["url"]) for _ in range(5)] == [101] * 5
    actions = cloud.demo.get(f"/v2.1/servers/{container}/os-instance-actions").json()["instanceActions"]
    assert [one["action"] for one in actions] == ["exec", "exec", "exec", "create"]


@pytest.mark.usefixtures("_new_host")
def test_another_project_and_a_reader_get_no_shell(cloud, container):
    for http, expected in ((cloud.stranger, 404), (cloud.reader, 403), (cloud.nobody, 401)):
        assert http.get(path(container)).status_code == http.post(path(container), None).status_code == expected
