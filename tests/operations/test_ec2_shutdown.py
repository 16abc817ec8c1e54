"""CreateImage and TerminateInstances shut a guest down first if its data requires that."""

import pytest

from nova0.controller.compute.operations import delete
from nova0.controller.errors import ApiError
from nova0.objects.errors import DriverError
from nova0.objects.states import PowerState
from tests.operations import checker
from tests.operations.client import HOST
from tests.operations.test_ec2_instances import Instance
from tests.operations.world import CONTROLLER
from tests.waiting import wait_until

REBOOT = ["hand_over", "snapshot", "export_disk", "start", "offer_disk"]


def with_volume(world, **attachment):
    one = Instance(world)
    one.volume = world.new_volume()
    world.attach_volume(one.server, one.volume, **attachment)
    world.wait_idle()
    return one


def host_calls(one, action, **parameters):
    """Run an action to its end, and return the names of the calls that hosts answered."""
    calls = []
    one.world.on_point = lambda moment, name, host: moment == "after" and calls.append(name)
    one.call(action, **parameters)
    one.world.wait_idle()
    return calls


def power(one):
    return one.world.guests(one.owner[HOST]).get(one.server, {}).get("power")


def test_an_image_is_taken_between_a_shutdown_and_a_start_only_on_request(world):
    one = with_volume(world)

    def calls(name, **more):
        return [call for call in host_calls(one, "CreateImage", InstanceId=one.id, Name=name, **more) if call in REBOOT]

    assert calls("rebooted", NoReboot=False) == REBOOT
    assert power(one) == world.show(one.server)["OS-EXT-STS:power_state"] == PowerState.RUNNING
    assert calls("absent") == calls("true", NoReboot=True) == ["snapshot", "export_disk", "offer_disk"]
    world.request("POST", f"/v2.1/servers/{one.server}/action", {"lock": None})
    with pytest.raises(ApiError, match="is locked"):
        calls("locked", NoReboot=False)
    world.do(one.server, "os-stop")
    assert calls("stopped", NoReboot=False) == ["snapshot", "export_disk", "offer_disk"]


def test_a_reboot_satisfies_an_image_that_requires_quiescing(world):
    root = {"uuid": world.new_image(os_require_quiesce="yes"), "source_type": "image", "destination_type": "volume"}
    one = Instance(world, imageRef="", block_device_mapping_v2=[root | {"boot_index": 0, "volume_size": 1}])
    calls = host_calls(one, "CreateImage", InstanceId=one.id, Name="quiet", NoReboot=False)
    assert [call for call in calls if call in REBOOT] == ["hand_over", "snapshot", "start"]
    assert world.sql("SELECT status FROM image WHERE name = 'quiet'") == [("active",)]


@pytest.mark.parametrize("call", REBOOT)
def test_the_guest_runs_again_after_a_failed_image(world, call):
    one, failures = with_volume(world), [DriverError("it failed")]

    def fail(moment, name, host):
        if (moment, name) == ("before" if call == "start" else "after", call) and failures:
            raise failures.pop()

    world.on_point = fail
    one.call("CreateImage", InstanceId=one.id, Name=call, NoReboot=False)
    assert (world.rested(one.server)["status"], power(one), failures) == ("ACTIVE", PowerState.RUNNING, [])
    assert not world.sql("SELECT 1 FROM image WHERE name = ? AND status = 'active'", call)


@pytest.mark.parametrize(
    ("fate", "parameters", "shuts_down"),
    [
        ("kept", {}, True),
        ("snapshot", {}, True),
        ("deleted", {}, False),
        ("deleted", {"SkipOsShutdown": False}, True),
        ("kept", {"SkipOsShutdown": True}, False),
        ("kept", {"SkipOsShutdown": False, "Force": True}, False),
    ],
)
def test_a_termination_shuts_down_on_request_or_for_a_volume_that_remains(world, fate, parameters, shuts_down):
    one = with_volume(world, delete_on_termination=fate != "kept")
    if fate == "snapshot":
        host_calls(one, "CreateImage", InstanceId=one.id, Name="keeps the volume")
    calls = host_calls(one, "TerminateInstances", InstanceIds=[one.id], **parameters)
    assert (calls[0], power(one)) == ("stop" if shuts_down else "delete", None)
    assert world.volume(one.volume)["status"] == ("gone" if fate == "deleted" else "available")


@pytest.mark.parametrize("fault", ["guest", "driver", "busy host", "dead host"])
def test_no_fault_of_the_shutdown_blocks_a_termination(world, option, monkeypatch, fault):
    one = Instance(world)
    monkeypatch.setattr(delete, "SHUTDOWN_TIMEOUT_S", 0.1)
    monkeypatch.setattr(delete, "TIMEOUT_S", 0.3)
    option("shutdown_s", -1, "fake")
    option("fail", {"shut_down": "*"} if fault == "driver" else {}, "fake")
    if fault == "dead host":
        world.crash(one.owner[HOST], returns=False)
    with world.held("stop" if fault == "busy host" else "nothing"):
        one.call("TerminateInstances", InstanceIds=[one.id], SkipOsShutdown=False)
        wait_until(lambda: world.show(one.server)["status"] == "gone")
    world.heal()
    checker.settle(world)
    assert power(one) is None


@pytest.mark.parametrize("api", ["ec2", "compute"])
def test_only_an_immediate_deletion_ends_the_wait_for_a_guest(world, option, monkeypatch, api):
    one = with_volume(world)
    monkeypatch.setattr(delete, "SHUTDOWN_TIMEOUT_S", 600)
    option("shutdown_s", -1, "fake")
    one.call("TerminateInstances", InstanceIds=[one.id])
    wait_until(lambda: one.server in world.machines[one.owner[HOST]].guests.asked_to_shut_down)
    world.crash(CONTROLLER, returns=True)
    [again] = one.call("TerminateInstances", InstanceIds=[one.id])["TerminatingInstances"]
    assert (again["CurrentState"]["Name"], len(world.unfinished())) == ("shutting-down", 1)
    if api == "ec2":
        one.call("TerminateInstances", InstanceIds=[one.id], Force=True)
    else:
        world.ask(one.server, "delete", "DELETE", "")
    assert (world.rested(one.server)["status"], power(one)) == ("gone", None)
