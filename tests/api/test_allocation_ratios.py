"""An administrator overrides a host's allocation ratios, and the scheduler's refusals say how."""

import re

import pytest
from scheduler_cloud import Template

from nova0.objects import fields

PATH = "/nova0/v1/allocation-ratios"


@pytest.fixture(scope="module")
def whole(tmp_path_factory):
    with Template(tmp_path_factory.mktemp("ratios")).cloud("", {"lab1": {"vcpus": 2, "memory_mb": 1000}}) as made:
        yield made


@pytest.fixture
def lab(whole):
    yield whole
    whole.clear()
    override(whole, cpu=None, memory=None, disk=None)


def override(lab, **ratios):
    answer = lab.cloud.admin.put(f"{PATH}/lab1", ratios)
    assert answer.status_code == 200, answer.text
    return answer.json()["allocation_ratios"]


def inventory_path(lab):
    [provider] = lab.get("/placement/resource_providers")["resource_providers"]
    return f"/placement/resource_providers/{provider['uuid']}/inventories/VCPU"


@pytest.mark.parametrize("more", [{}, {"availability_zone": "nova:lab1"}], ids=["scheduled", "forced"])
def test_the_command_of_a_refusal_lifts_it(lab, more):
    flavor = lab.flavor(vcpus=9, memory_mb=1150, disk_gb=600)
    refusal = lab.where(flavor=flavor, **more)
    assert refusal.endswith("runs `nova0 host ratios lab1 --cpu 8 --memory 1.2 --disk 1.2`")
    override(lab, **{name: float(ratio) for name, ratio in re.findall(r"--(\w+) ([0-9.]+)", refusal)})
    assert lab.where(flavor=flavor, **more) == "lab1"


def test_a_member_learns_the_command_but_not_the_host_or_its_capacity(lab):
    demo = lab.cloud.demo
    server = lab.settled(lab.boot(flavor=lab.flavor(vcpus=9), http=demo))
    message = demo.get(f"/v2.1/servers/{server['id']}").json()["server"]["fault"]["message"]
    assert "or raise cpu_allocation_ratio in [scheduler]" in message and "lab1" not in message
    assert message.endswith("`nova0 host ratios HOST --cpu RATIO`")
    assert demo.get(PATH).status_code == demo.put(f"{PATH}/lab1", {"cpu": 9}).status_code == 403


def test_an_override_outlasts_reports_and_agrees_with_placement(lab):
    path = inventory_path(lab)
    assert lab.cloud.admin.put(path, lab.get(path) | {"reserved": 1}).ok
    override(lab, cpu=16)
    lab.machines["lab1"].report(cpu_allocation_ratio=2.0)
    [shown] = lab.get(PATH)["allocation_ratios"]
    assert shown["cpu"] == {"ratio": 16, "configured": 2, "is_overridden": True, "allocated": 0, "allocatable": 16}
    assert lab.get(path)["allocation_ratio"] == 16 and lab.order(flavor=lab.flavor(vcpus=16)) == ["lab1"]
    assert lab.get("/nova0/v1/schedule/hosts")["hosts"][0]["metadata"] == {"cpu_allocation_ratio": ["16.0"]}

    assert override(lab, cpu=None)["cpu"]["ratio"] == 2
    assert (lab.get(path)["allocation_ratio"], lab.get(path)["reserved"]) == (2, 1)
    assert "lab1 --cpu 16`" in lab.explain(flavor=lab.flavor(vcpus=16))["remedy"]
    assert lab.cloud.admin.put(path, lab.get(path) | {"reserved": 0, "allocation_ratio": 3}).ok
    assert lab.get(PATH)["allocation_ratios"][0]["cpu"]["ratio"] == 3
    lab.machines["lab1"].report(cpu_allocation_ratio=None)


def test_a_bad_ratio_or_host_is_refused(lab):
    for body in ({"cpu": 0}, {"cpu": "2"}, {"disk": 1e9}, {"ram": 2}):
        assert lab.cloud.admin.put(f"{PATH}/lab1", body).status_code == 400
    assert lab.cloud.admin.put(f"{PATH}/lab9", {"cpu": 2}).status_code == 404


@pytest.mark.quick
def test_a_long_fault_keeps_its_beginning_and_its_command():
    ending = " To overcommit, an administrator runs `nova0 host ratios lab1.example --cpu 8.5`"
    text = fields.shortened(f"No valid host was found. {'x' * 300}.{ending}")
    assert len(text) == 255 and text.startswith("No valid host was found. x") and text.endswith(f"x...{ending}")
    assert fields.shortened("a. " * 100) == ("a. " * 100)[:255]
