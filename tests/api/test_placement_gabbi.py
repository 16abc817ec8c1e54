"""The gabbi files of Placement's own project, and its client, at pinned versions.
tests/conformance/README.md has the results.

The files expect Placement at the root and no log-in, so a front adds the path and the token. Their fixtures are made
through the API. Status, headers and JSON are compared; the wording of errors (`response_strings`) is not.
"""

import json
import os
import subprocess
import sys
import uuid
from io import BytesIO

import pytest
import yaml
from served import Clients, client_env

from nova0.controller.api.application import make_app
from nova0.controller.api.http.server import serve
from nova0.controller.db import placement_tables as tables

pytestmark = [pytest.mark.long, pytest.mark.timeout(900)]

RUN = """
aggregate allocation-bad-class allocation-candidates
allocation-candidates-any-traits allocation-candidates-mappings-sharing
allocation-candidates-member-of allocations allocations-1-12 allocations-1-8 allocations-1.28 allocations-bug-1714072
allocations-bug-1778591 allocations-bug-1778743 allocations-bug-1779717 allocations-post basic-http bug-1674694
consumer-types-1.38 consumer-types-bug-story-2009167 ensure-consumer granular inventory microversion
microversion-bug-1724065 non-cors reshaper resource-class-in-use resource-classes resource-classes-1-6
resource-classes-1-7 resource-classes-last-modified resource-provider resource-provider-aggregates
resource-provider-any-traits resource-provider-duplication resource-provider-links resource-provider-resources-query
shared-resources traits unicode usage with-allocations
"""
DIFFER = {  # file -> how many of its tests fail; tests/conformance/README.md says why
    "aggregate": 1, "allocation-candidates": 11, "basic-http": 3, "bug-1674694": 1, "microversion": 1,
    "resource-provider": 17,
}  # fmt: skip
IDS = """
RP_UUID RP_NAME RP_UUID1 RP_NAME1 RP_UUID2 RP_NAME2 PROJECT_ID USER_ID PROJECT_ID_ALT USER_ID_ALT INSTANCE_UUID
MIGRATION_UUID CONSUMER_UUID PARENT_PROVIDER_UUID ALT_PARENT_PROVIDER_UUID ALT_USER_ID CONSUMER_0 CONSUMER_ID
ALT_CONSUMER_ID ALT_RP_UUID ALT_RP_NAME AGGA_UUID AGGB_UUID AGGC_UUID CN1_UUID CN2_UUID CN3_UUID AGGA AGGB AGGC
CN_LEFT CN_MIDDLE CN_RIGHT SHR_DISK_1 SHR_DISK_2 SHR_NET AGG_UUID SS_UUID SS2_UUID NUMA1_1_UUID NUMA1_2_UUID
NUMA2_1_UUID NUMA2_2_UUID PF1_1_UUID PF1_2_UUID PF2_1_UUID PF2_2_UUID
"""
ENV = {name: str(uuid.uuid4()) for name in IDS.split()} | {
    f"CUSTOM_RES_CLASS{number}": f"CUSTOM_IRON_NFV{number}" for number in ("", "1", "2")
}
SHARES = "MISC_SHARES_VIA_AGGREGATE"
GRANULAR = {  # provider -> its totals, traits, aggregates
    "CN_LEFT": (
        {"VCPU": 8, "MEMORY_MB": 4096, "DISK_GB": 500, "VGPU": 8, "SRIOV_NET_VF": 8, "CUSTOM_NET_MBPS": 4000},
        "HW_CPU_X86_AVX HW_CPU_X86_AVX2 HW_GPU_API_DXVA HW_NIC_DCB_PFC CUSTOM_FOO", "A",
    ),
    "CN_MIDDLE": (
        {"VCPU": 8, "MEMORY_MB": 4096, "SRIOV_NET_VF": 8, "CUSTOM_NET_MBPS": 4000},
        "HW_CPU_X86_AVX HW_CPU_X86_AVX2 HW_CPU_X86_SSE HW_NIC_ACCEL_TLS", "AB",
    ),
    "CN_RIGHT": (
        {"VCPU": 8, "MEMORY_MB": 4096, "DISK_GB": 500, "VGPU": {"total": 8, "max_unit": 2}},
        "HW_CPU_X86_MMX HW_GPU_API_DXVA CUSTOM_DISK_SSD", "BC",
    ),
    "SHR_DISK_1": ({"DISK_GB": 1000}, f"{SHARES} CUSTOM_DISK_SSD", "A"),
    "SHR_DISK_2": ({"DISK_GB": 1000}, SHARES, "AB"),
    "SHR_NET": ({"SRIOV_NET_VF": 16, "CUSTOM_NET_MBPS": 40000}, SHARES, "C"),
}  # fmt: skip
RUNNER = """
import json, sys, unittest
from gabbi import handlers, suitemaker
made = suitemaker.test_suite_from_dict(unittest.defaultTestLoader, "t", json.load(sys.stdin), ".", "127.0.0.1",
    int(sys.argv[1]), None, None, handlers=[one() for one in handlers.RESPONSE_HANDLERS])
result = unittest.TestResult()
made.run(result)
failed = {test.test_data["name"]: why[-400:] for test, why in result.failures + result.errors}
print(json.dumps([result.testsRun, failed]))
"""


@pytest.fixture(scope="module")
def theirs(tmp_path_factory):
    """An environment with gabbi, the client, and Placement's files; none of Placement's code is run."""
    place = tmp_path_factory.mktemp("theirs")
    subprocess.run([sys.executable, "-m", "venv", place], check=True)
    install = [place / "bin/pip", "install", "-q"]
    subprocess.run([*install, "gabbi>=4,<5", "python-openstackclient>=10.5,<11", "osc-placement>=4.7,<5"], check=True)
    subprocess.run([*install, "--no-deps", "--target", place / "files", "openstack-placement==16.0.0"], check=True)
    return place


@pytest.fixture(scope="module")
def front(cloud):
    app, public = make_app(cloud.services), cloud.url + "/placement"
    admin, user = cloud.admin.token, cloud.demo.token

    def at_the_root(environ, start_response):
        token = admin if environ.get("HTTP_X_AUTH_TOKEN") == "admin" else user
        environ["PATH_INFO"], environ["HTTP_X_AUTH_TOKEN"] = "/placement" + environ["PATH_INFO"], token
        head = []
        body = b"".join(app(environ, lambda *words: head.extend(words))).replace(b'"/placement/', b'"/')
        here = f"http://127.0.0.1:{server.port}"
        headers = [(name, value.replace(public, here)) for name, value in head[1] if name != "Content-Length"]
        start_response(head[0], headers + [("Content-Length", str(len(body)))] * bool(body))
        return BytesIO(body)

    server = serve(at_the_root, "127.0.0.1", 0)
    yield server.port
    server.stop(within_s=0)


def make_fixture(http, name):
    def send(method, path, body=None, version="1.18"):
        answer = http(method, "/placement" + path, json=body, headers={"OpenStack-API-Version": f"placement {version}"})
        assert answer.ok, answer.text

    def provider(key, called, totals, traits="", aggregates=""):
        path = f"/resource_providers/{ENV[key]}"
        send("POST", "/resource_providers", {"uuid": ENV[key], "name": called})
        for kind, names in (("resource_classes", totals), ("traits", traits.split())):
            for custom in (one for one in names if one.startswith("CUSTOM_")):
                send("PUT", f"/{kind}/{custom}")
        for one, total in totals.items():
            fields = total if isinstance(total, dict) else {"total": total, "max_unit": total}
            send("POST", f"{path}/inventories", {"resource_class": one} | fields)
        send("PUT", f"{path}/traits", {"traits": traits.split(), "resource_provider_generation": len(totals)})
        send("PUT", f"{path}/aggregates", [ENV[f"AGG{letter}"] for letter in aggregates])

    if name == "AllocationFixture":
        disk = {"total": 2048, "step_size": 10, "min_unit": 10, "max_unit": 1000}
        provider("RP_UUID", ENV["RP_NAME"], {"DISK_GB": disk, "VCPU": 10})
        for consumer, user, held in (
            ("CONSUMER_0", "USER_ID", {"DISK_GB": 1000}),
            ("CONSUMER_ID", "USER_ID", {"VCPU": 6}),
            ("ALT_CONSUMER_ID", "ALT_USER_ID", {"DISK_GB": 20, "VCPU": 1}),
        ):
            whose = {"project_id": ENV["PROJECT_ID"], "user_id": ENV[user]}
            send("PUT", f"/allocations/{ENV[consumer]}", {"allocations": {ENV["RP_UUID"]: {"resources": held}}} | whose)
    elif name == "NonSharedStorageFixture":
        for number in "123":
            provider(f"CN{number}_UUID", f"cn{number}", {"VCPU": 24, "MEMORY_MB": 128 * 1024, "DISK_GB": 2000})
    elif name == "SharedStorageFixture":  # without its children
        cpus = {"total": 24, "max_unit": 24, "allocation_ratio": 16}
        both = {"VCPU": cpus, "MEMORY_MB": {"total": 131072, "max_unit": 131072, "allocation_ratio": 1.5}}
        disk = {"DISK_GB": {"total": 2000, "max_unit": 2000, "reserved": 100}}
        provider("CN1_UUID", "cn1", both, "HW_CPU_X86_SSE HW_CPU_X86_SSE2", ["_UUID"])
        provider("CN2_UUID", "cn2", both | disk, "", ["_UUID"])
        for called in ("ss", "ss2"):
            provider(f"{called.upper()}_UUID", called, disk, SHARES, ["_UUID"])
    elif name == "GranularFixture":
        for key, has in GRANULAR.items():
            provider(key, key.lower(), *has)
    else:
        assert name == "APIFixture"


@pytest.fixture
def emptied(cloud):
    every = (tables.AllocationRow, tables.ConsumerRow, tables.ProviderRow, tables.CustomNameRow)
    cloud.store.write(lambda: [table.delete().execute() for table in every])


@pytest.mark.parametrize("name", RUN.split())
def test_a_gabbi_file(cloud, theirs, front, emptied, name):
    suite = yaml.safe_load((theirs / f"files/placement/tests/functional/gabbits/{name}.yaml").read_text())
    make_fixture(cloud.admin, *suite.pop("fixtures"))
    for test in suite["tests"]:
        test.pop("response_strings", None)
        if name == "reshaper" and "parent_provider_uuid" in test.get("data", ()):
            del test["data"]["parent_provider_uuid"]  # what it moves to a child it moves to a neighbour here
    words = [theirs / "bin/python", "-c", RUNNER, str(front)]
    env = ENV | {"PATH": os.environ["PATH"]}
    done = subprocess.run(words, input=json.dumps(suite), env=env, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    ran, failed = json.loads(done.stdout)
    print(f"{name}: {ran - len(failed)} of {ran}")
    assert ran == len(suite["tests"])
    assert len(failed) == DIFFER.get(name, 0), json.dumps(failed, indent=1)


def test_the_stock_client(cloud, theirs, emptied):
    clients = Clients(theirs / "bin", client_env(cloud, "admin", "admin"))

    def osc(words):
        shows = not {"delete", "create"} & set(words.split()[1:3]) or words.startswith("resource provider create")
        return json.loads(clients.openstack(*words.split(), *["-f", "json"] * shows) or "null")

    made, consumer, group = osc("resource provider create rack")["uuid"], ENV["CONSUMER_ID"], ENV["AGGA"]
    osc("trait create CUSTOM_COLD")
    osc("resource class create CUSTOM_WATT")
    assert {"name": "CUSTOM_WATT"} in osc("resource class list")
    assert osc(f"resource provider trait set {made} --trait CUSTOM_COLD") == [{"name": "CUSTOM_COLD"}]
    assert osc("trait list --associated") == [{"name": "CUSTOM_COLD"}]
    assert osc(f"resource provider aggregate set {made} --aggregate {group} --generation 1") == [{"uuid": group}]
    osc(f"resource provider inventory set {made} --resource CUSTOM_WATT=900 --resource VCPU=2")
    osc(f"resource provider inventory set {made} --amend --resource VCPU:allocation_ratio=2")
    whose = "--project-id p --user-id u --consumer-type LAMP"
    osc(f"resource provider allocation set {consumer} --allocation rp={made},CUSTOM_WATT=60,VCPU=1 {whose}")
    osc(f"resource provider allocation unset {consumer} --resource-class VCPU")
    assert osc(f"resource provider allocation show {consumer}")[0]["resources"] == {"CUSTOM_WATT": 60}
    assert osc(f"resource provider inventory show {made} CUSTOM_WATT")["used"] == 60
    assert {"resource_class": "CUSTOM_WATT", "usage": 60} in osc(f"resource provider usage show {made}")
    assert "60" in str(osc("resource usage show p"))
    assert list(osc(f"resource provider show {made} --allocations")["allocations"]) == [consumer]
    asked = f"--resource VCPU=4 --required CUSTOM_COLD --member-of {group}"
    assert [one["name"] for one in osc(f"resource provider list {asked}")] == ["rack"]
    assert [one["resource provider"] for one in osc(f"allocation candidate list {asked}")] == [made]
    assert "has allocations" in clients.openstack("resource", "provider", "delete", made, ok=False)
    child = ("resource", "provider", "create", "child", "--parent-provider", made)
    assert "does not support nested resource providers" in clients.openstack(*child, ok=False)
    clients.openstack("resource", "provider", "allocation", "delete", consumer)
    osc(f"resource provider delete {made}")
    assert osc("resource provider list") == []
