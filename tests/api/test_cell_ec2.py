"""EC2 and backups use a cell's report on a server, or they say that the server is in a cell."""

import pytest
from cell_tree import tree_of

from nova0.controller.caller import Caller
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import ActionRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.ec2 import execution, kinds
from nova0.controller.errors import ApiError
from nova0.controller.recovery import archive


@pytest.fixture(scope="module")
def tree(tmp_path_factory):
    with tree_of(tmp_path_factory.mktemp("cells"), east="top") as made:
        made.server = made.boot("east")
        made.instance = kinds.instance_id(made.row("top", made.server))
        yield made


def call(tree, name, **parameters):
    demo, roles = tree.top.demo, frozenset({"member", "reader"})
    context = RequestContext(request_id="req-1", user_id=demo.user_id, project_id=demo.project_id, roles=roles)
    return execution.execute(
        Caller(context=context, services=tree.top.services), "us-east-1", execution.find(name), parameters
    )


def test_the_status_is_unknown_only_while_the_cell_is_unreachable(tree):
    def checks():
        [found] = call(tree, "DescribeInstanceStatus")["InstanceStatuses"]
        return {found[name]["Status"] for name in ("SystemStatus", "InstanceStatus")}

    assert checks() == {"ok"}
    with tree.cut("east"):
        assert checks() == {"insufficient-data"}


def test_the_address_and_the_groups_are_those_of_the_compute_api(tree):
    [[address]] = tree.show(tree.server)["addresses"].values()
    [found] = call(tree, "DescribeInstances")["Reservations"][0]["Instances"]
    assert found["PrivateIpAddress"] == address["addr"]
    assert [one["GroupName"] for one in found["SecurityGroups"]] == ["default"]


@pytest.mark.parametrize(
    ("name", "parameters"),
    [
        ("GetConsoleOutput", {}),
        ("GetPasswordData", {}),
        ("CreateImage", {"Name": "copy"}),
        ("DescribeInstanceAttribute", {"Attribute": "blockDeviceMapping"}),
        ("ModifyInstanceAttribute", {"SourceDestCheck": {"Value": False}}),
        ("ModifyInstanceAttribute", {"BlockDeviceMappings": [{"DeviceName": "/dev/sdf"}]}),
    ],
)
def test_an_action_that_needs_the_site_names_the_cell(tree, name, parameters):
    with pytest.raises(ApiError, match="is in cell east"):
        call(tree, name, InstanceId=tree.instance, **parameters)


def test_the_root_disk_is_described_but_changed_only_at_its_site(tree):
    [volume] = call(tree, "DescribeVolumes")["Volumes"]
    for name, parameters in [("CreateSnapshot", {}), ("ModifyVolume", {"Size": volume["Size"] + 1})]:
        with pytest.raises(ApiError, match="is in cell east"):
            call(tree, name, VolumeId=volume["VolumeId"], **parameters)


def test_a_shutdown_before_the_termination_is_refused(tree):
    with pytest.raises(ApiError, match="SkipOsShutdown=false for a running instance in a cell"):
        call(tree, "TerminateInstances", InstanceIds=[tree.instance], SkipOsShutdown=False)


def test_the_times_of_a_stop_and_a_start_are_recorded(tree):
    for name, status, member in [("stop", "SHUTOFF", "StateTransitionReason"), ("start", "ACTIVE", "LaunchTime")]:
        tree.act(tree.server, f"os-{name}")
        tree.wait(tree.server, status)
        tree.top.store.write(lambda name=name: ActionRow.change({"action": name}, start_time=1))
        assert "1970-01-01" in call(tree, "DescribeInstances")["Reservations"][0]["Instances"][0][member]


def test_a_backup_names_the_cell(tree):
    [note] = tree.top.store.read(lambda: archive.notes(DATABASE))
    assert note.startswith("not in the backup: cell east, with 1 server ")
