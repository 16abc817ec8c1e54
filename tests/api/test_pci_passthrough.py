"""The API lists the PCI devices of hosts, and refuses the actions that a server with such a device cannot do."""

import argparse
import json

import pytest
from msgspec.structs import replace

from nova0.cli.commands import hosts
from nova0.cli.operations import moving
from nova0.controller.compute.service import host_load
from nova0.objects.pci import PciDevice

GPU = PciDevice(address="0000:01:00.0", vendor_id="10de", product_id="2204", iommu_group="14", alias="gpu")


@pytest.fixture(scope="module")
def servers(compute):
    """Return a server for the alias gpu, which has a device, and one for the alias dongle, which is only counted."""
    admin, driver = compute.cloud.admin, compute.host.driver
    state = replace(driver.host_state(), pci_devices=(GPU,), resources={"CUSTOM_PCI_GPU": 1, "CUSTOM_PCI_DONGLE": 1})
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(driver, "host_state", lambda: state)
        compute.host.resources.report()
        for name in ("gpu", "dongle"):
            flavor = {"name": name, "id": name, "vcpus": 1, "ram": 64, "disk": 1}
            assert admin.post("/v2.1/flavors", {"flavor": flavor}).ok
            specs = {"extra_specs": {"pci_passthrough:alias": f"{name}:1"}}
            assert admin.post(f"/v2.1/flavors/{name}/os-extra_specs", specs).ok
        yield {name: compute.boot(name, admin, flavorRef=name) for name in ("gpu", "dongle")}


def test_a_server_with_a_device_is_neither_suspended_nor_live_migrated(compute, servers):
    admin, server = compute.cloud.admin, servers["gpu"]
    live = {"host": None, "block_migration": "auto"}
    answers = {
        "Stop or shelve": compute.act(server, "suspend", http=admin),
        "cold migration": compute.act(server, "os-migrateLive", live, admin, version="2.68"),
    }
    for remedy, answer in answers.items():
        assert answer.status_code == 501 and "has a PCI passthrough device" in answer.text and remedy in answer.text
    history = admin.get(f"/v2.1/servers/{server}/os-instance-actions").json()["instanceActions"]
    assert [one["action"] for one in history] == ["create"]


def test_an_alias_that_is_only_counted_restricts_nothing(compute, servers):
    assert list(compute.cloud.store.read(host_load._movable_servers)) == [servers["dongle"]]
    assert compute.act(servers["dongle"], "suspend", http=compute.cloud.admin).status_code == 202
    compute.wait(servers["dongle"], "SUSPENDED", compute.cloud.admin)


def test_the_hosts_command_lists_the_devices(compute, servers, monkeypatch, capsys):
    class Client:
        def get(self, service, path, measure):
            return compute.cloud.admin.get(f"/{service}/v1{path}?measure={measure}").json()

    monkeypatch.setattr(moving, "administrator", lambda args: Client())
    hosts.run(argparse.Namespace(pci=True)).show(as_json=False)
    assert capsys.readouterr().out.splitlines()[1].split() == ["lab1", GPU.address, "10de:2204", "14", "gpu", "free"]
    hosts.run(argparse.Namespace(pci=True)).show(as_json=True)
    assert [(one["host"], one["alias"]) for one in json.loads(capsys.readouterr().out)] == [("lab1", "gpu")]
