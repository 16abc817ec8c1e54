"""EC2 reports what happens to a server and its root disk, also when a host fails or another API acts."""

from uuid import uuid4

import pytest

from nova0.controller.caller import Caller
from nova0.controller.compute.service import servers
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import ActionRow
from nova0.controller.ec2 import cleanup, execution, kinds, transaction
from nova0.controller.errors import ApiError
from nova0.controller.servers import driver_support
from nova0.objects.capabilities import EXTERNAL, Capabilities
from tests.operations import checker
from tests.operations.cases import LIVE
from tests.operations.client import HOST
from tests.waiting import wait_until


class Instance:
    def __init__(self, world, **more):
        self.world, self.server = world, world.boot(**more)
        self.owner = world.show(self.server)
        self.id, self.root = self.shown()["InstanceId"], kinds.VOLUME.id_of(self.server)

    def call(self, name, **parameters):
        owner = {"user_id": self.owner["user_id"], "project_id": self.owner["tenant_id"]}
        context = RequestContext(request_id=f"req-{uuid4()}", roles=frozenset({"member", "reader"}), **owner)
        caller = Caller(context=context, services=self.world.services)
        return execution.execute(caller, "us-east-1", execution.find(name), parameters)

    def shown(self):
        return self.call("DescribeInstances")["Reservations"][-1]["Instances"][0]

    def grow(self, size_gb):
        self.call("ModifyVolume", VolumeId=self.root, Size=size_gb)
        self.world.wait_idle()
        return self.modification()

    def modification(self):
        return self.call("DescribeVolumesModifications", VolumeIds=[self.root])["VolumesModifications"][0]

    def sizes(self):
        """Return the root disk's size according to EC2, the hosts' allocations and the host's record."""
        [(allocated,)] = self.world.sql("SELECT sum(disk_gb_used) FROM host")
        [volume] = self.call("DescribeVolumes", VolumeIds=[self.root])["Volumes"]
        return {volume["Size"], allocated, self.world.record(self.server).flavor.root_gb}


def test_the_size_is_allocated_and_survives_other_operations(world):
    one = Instance(world)
    assert (one.grow(5)["ModificationState"], one.sizes()) == ("completed", {5})
    for action in (["os-migrateLive", LIVE], ["migrate"], ["confirmResize"], ["shelve"], ["unshelve"]):
        world.do(one.server, *action)
    world.do(one.server, "rebuild", {"imageRef": world.image})
    cleanup.sweep(world.services.store, world.controller_dir)
    assert (one.modification()["ModificationState"], one.sizes()) == ("completed", {5})


def test_a_full_or_failing_host_leaves_the_size_as_it_was(world, option):
    one = Instance(world)
    option("fail", {"extend_volume": "*"}, "fake")
    assert (one.grow(5)["ModificationState"], one.sizes()) == ("failed", {1})
    option("fail", {}, "fake")
    assert world.request("POST", "/v2.1/flavors", {"flavor": {"name": "huge", "vcpus": 1, "ram": 1, "disk": 60_000}}).ok
    assert "does not have the capacity" in one.grow(60_000)["StatusMessage"]
    assert one.sizes() == {1}


def test_an_unreachable_host_extends_the_disk_when_it_returns(world):
    one = Instance(world)
    world.crash(one.owner[HOST], returns=False)
    assert one.grow(5)["ModificationState"] == "modifying"
    world.heal()
    checker.settle(world)
    assert (one.modification()["ModificationState"], one.sizes()) == ("completed", {5})


def test_other_drivers_and_older_hosts_are_refused_by_name(world, monkeypatch):
    one = Instance(world, config_drive=True)
    world.do(one.server, "os-stop")
    monkeypatch.setattr(servers, "USER_DATA_SERVICE_VERSION", 999)
    for driver, words in [(None, "upgrade"), (Capabilities(driver="other", port_kind=EXTERNAL), "the other driver")]:
        monkeypatch.setattr(driver_support, "driver_of", lambda row, driver=driver: driver)
        with pytest.raises(ApiError, match=words):
            one.grow(5)
        with pytest.raises(ApiError, match=words):
            one.call("ModifyInstanceAttribute", InstanceId=one.id, UserData={"Value": b"new"})


def test_a_pending_snapshot_prevents_termination_and_a_failed_one_is_shown(world, monkeypatch):
    one = Instance(world)
    monkeypatch.setattr(transaction, "WAIT_S", 0)
    with world.held("export_disk") as reached:
        id = one.call("CreateSnapshot", VolumeId=one.root)["SnapshotId"]
        reached()
        with pytest.raises(ApiError, match=f"until {id} is completed"):
            one.call("TerminateInstances", InstanceIds=[one.id])
        with pytest.raises(ApiError, match=r"in its current state \(image snapshot\)"):
            one.call("StopInstances", InstanceIds=[one.id])
        world.act(one.server, "forceDelete")
        wait_until(lambda: world.sql("SELECT 1 FROM operation WHERE cancel IS NOT NULL OR state = 'cancelled'"))
    world.wait_idle()
    cleanup.sweep(world.services.store, world.controller_dir)
    assert [each["State"] for each in one.call("DescribeSnapshots")["Snapshots"]] == ["error"]
    one.call("DeleteSnapshot", SnapshotId=id)
    assert one.call("DescribeSnapshots")["Snapshots"] == []


def test_times_and_reasons_follow_the_actions_of_the_compute_api(world):
    one, seconds = Instance(world), iter(range(10, 60))

    def act(*action):
        """Run an action, date it back to a time of its own, and return that time and the instance."""
        request_id, second = world.act(one.server, *action).request_id, next(seconds)
        world.wait_idle()
        world.services.store.write(lambda: ActionRow.change({"request_id": request_id}, start_time=second))
        return f"00:00:{second}", one.shown()

    reboot = ("reboot", {"type": "HARD"})
    pairs = [("os-stop", "os-start"), ("pause", "unpause"), ("suspend", "resume"), ("shelve", "unshelve")]
    for stop, *start in [*pairs, ("os-stop", *reboot)]:
        at, shown = act(stop)
        assert shown["StateTransitionReason"] == f"User initiated (1970-01-01 {at} GMT)"
        assert shown["StateReason"]["Code"] == "Client.UserInitiatedShutdown"
        at, shown = act(*start)
        assert (at in shown["LaunchTime"], shown["StateTransitionReason"], shown.get("StateReason")) == (True, "", None)
    assert act(*reboot)[1]["LaunchTime"] == shown["LaunchTime"]
    act("os-stop")
    at, shown = act("forceDelete")
    assert (shown["State"]["Name"], at in shown["StateTransitionReason"]) == ("terminated", True)
