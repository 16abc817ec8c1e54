"""Verifies what clients and hosts see during the steps of an operation, and after a failed step of a boot."""

import pytest

from nova0.objects.errors import DriverError, ImageUnusable, NetworkError, NotSupported, VolumeError
from tests.operations.cases import CASES, OPTIONS, ready_for

pytestmark = pytest.mark.full
TASK = "OS-EXT-STS:task_state"
TASKS = {
    "boot": ["spawning"],
    "delete": ["deleting"],
    "stop": ["powering-off"],
    "start": ["powering-on"],
    "pause": ["pausing"],
    "unpause": ["unpausing"],
    "reboot": ["rebooting"],
    "hard-reboot": ["rebooting_hard"],
    "suspend": ["suspending"],
    "resume": ["resuming"],
    "rebuild": ["rebuilding"],
    "rescue": ["rescuing"],
    "unrescue": ["unrescuing"],
    "password": ["updating_password"],
    "snapshot": ["image_snapshot", "image_uploading"],
    "shelve": ["shelving", "shelving_image_uploading"],
    "offload": ["shelving_offloading"],
    "unshelve": ["unshelving"],
    "resize": ["resize_prep", "resize_migrating", "resize_finish"],
    "confirm": ["resize_confirming"],
    "revert": ["resize_reverting"],
    "live": ["migrating"],
}


def raising(error):
    def fail(*args, **named):
        raise error("injected failure")

    return fail


@pytest.mark.covers("S281")
@pytest.mark.parametrize("name", TASKS)
def test_the_task_state_names_the_step_during_each_call_to_a_host(world, option, name):
    for key, value in OPTIONS.items():
        option(key, value)
    server, seen = ready_for(world, CASES[name]), []

    def record(moment, *_):
        if moment == "before":
            seen.extend(one[TASK] for one in world.request("GET", "/v2.1/servers/detail").json()["servers"])

    world.on_point = record
    server = CASES[name].ask(world, server).server
    assert world.rested(server).get(TASK) is None
    assert list(dict.fromkeys(seen)) == TASKS[name]


@pytest.mark.covers("S082", "S370")
def test_a_server_has_its_address_and_its_tap_before_its_guest_starts(world):
    with world.held("host.start.permitted", "within") as reached:
        server = world.create(host="lab1").server
        reached()
        guest = world.guests("lab1")[server]
        assert guest["boots"] == 0 and world.taps("lab1") == set(guest["macs"]) != set()
        [shown] = world.request("GET", "/v2.1/servers/detail").json()["servers"]
        assert shown["status"] == "BUILD" and shown["addresses"]["n"][0]["addr"].startswith("10.9.")
    assert world.rested(server)["status"] == "ACTIVE"


@pytest.mark.covers("S082", "S273")
@pytest.mark.parametrize("step", ["fetch", "connect", "plug", "define", "start"])
def test_a_failed_step_of_a_boot_undoes_the_earlier_steps(world, option, monkeypatch, step):
    option("fetch_images", True, "fake")
    world.only("lab1")
    guests = world.machines["lab1"].guests
    owner, error = {
        "fetch": (guests.images, ImageUnusable),
        "connect": (guests.volumes, VolumeError),
        "plug": (guests, NetworkError),
    }.get(step, (guests.driver, DriverError))
    monkeypatch.setattr(owner, step, raising(error))
    volume = {"uuid": world.new_volume(), "source_type": "volume", "destination_type": "volume"}
    shown = world.rested(world.create(block_device_mapping_v2=[volume]).server)
    assert shown["status"] == "ERROR" and "injected failure" in shown["fault"]["message"]
    assert not any([world.guests("lab1"), world.taps("lab1"), world.connectors("lab1"), shown["addresses"]])
    assert not guests.files(shown["id"]).exists() and world.sql("SELECT * FROM claim") == []


@pytest.mark.covers("S238")
def test_a_declared_operation_that_the_driver_refuses_leaves_the_server_running(world, monkeypatch):
    server = world.boot(host="lab1")
    monkeypatch.setattr(world.machines["lab1"].driver, "pause", raising(NotSupported))
    asked = world.act(server, "pause")
    shown = world.rested(server)
    assert (shown["status"], shown[TASK]) == ("ACTIVE", None)
    action = world.request("GET", f"/v2.1/servers/{server}/os-instance-actions/{asked.request_id}")
    assert action.json()["instanceAction"]["message"] == "Error" and "injected failure" in action.text


@pytest.mark.covers("S375")
def test_the_response_has_the_requested_password_unless_that_is_disabled(world, option):
    assert world.create(adminPass="chosen").body["server"]["adminPass"] == "chosen"
    option("enable_instance_password", False)
    assert "adminPass" not in world.create().body["server"]
