"""A virt driver in another package's wheel, which is on Python's path and nowhere else, is treated as nova0's own."""

from __future__ import annotations

import json
import os
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from nova0.host.virt.driver_loader import load_driver
from nova0.objects.errors import DriverError, ImageUnusable
from nova0.objects.image import ImageRef
from nova0.objects.states import PowerState, VmState
from tests.unit.conductor.conftest import Cloud
from tests.unit.host.lab import kill_host, start_host
from tests.unit.virt.driver_contract import DriverContract
from tests.waiting import wait_until

MODULE = "nova0_process"
SOURCE = Path(__file__).with_name(f"{MODULE}.py")


@pytest.fixture(scope="module")
def wheel(tmp_path_factory):
    path = tmp_path_factory.mktemp("wheel") / f"{MODULE}-1.0-py3-none-any.whl"
    with zipfile.ZipFile(path, "w") as file:
        file.write(SOURCE, SOURCE.name)
        file.writestr(f"{MODULE}-1.0.dist-info/METADATA", "Metadata-Version: 2.1\nName: nova0-process\nVersion: 1.0\n")
        file.writestr(
            f"{MODULE}-1.0.dist-info/entry_points.txt", f"[nova0.drivers]\nprocess = {MODULE}:ProcessDriver\n"
        )
    return path


@pytest.fixture
def on_path(wheel, monkeypatch):
    monkeypatch.syspath_prepend(str(wheel))
    yield
    sys.modules.pop(MODULE, None)


class TestProcess(DriverContract):
    @pytest.fixture
    def driver(self, tmp_path, on_path):
        driver, notes = load_driver("process", "lab1", "contract", tmp_path)
        assert notes == ["guests are processes"]
        yield driver
        driver.sweep()


@pytest.mark.covers("S048", "S246")
def test_a_host_with_it_boots_a_guest_as_the_controller_says(on_path, tmp_path):
    cloud = Cloud(tmp_path)
    machine = start_host(cloud.net, "lab1", tmp_path / "lab1", compute_driver="process", address="10.0.0.1")
    try:
        assert machine.adoption.adopted.wait(30)
        uuid = cloud.boot()
        row = cloud.settled(uuid)
        assert (row.vm_state, row.host) == (VmState.ACTIVE, "lab1"), row.fault
        assert machine.driver.find(uuid).power_state == PowerState.RUNNING
        assert machine.driver.address == "10.0.0.1"
        assert machine.networks.driver.carried() == {}, "it wants no devices"
        picture = ImageRef(id="one", name="one", size=1, sha512="", disk_format="qcow2")
        with pytest.raises(ImageUnusable, match="convert it to raw "):
            machine.images.fetch(picture)
        cloud.ask("delete", uuid)
        wait_until(lambda: cloud.row(uuid).deleted_at)
        assert machine.driver.found() == []
    finally:
        machine.driver.sweep()
        kill_host(machine)
        cloud.close()


@pytest.fixture
def nova0(wheel, tmp_path):
    """What is typed on a machine that has the wheel on its path."""

    def run(*words: str, **options: str) -> subprocess.CompletedProcess[str]:
        kept = {name: value for name, value in os.environ.items() if not name.startswith("NOVA0_")}
        environment = {**kept, "PYTHONPATH": str(wheel), "NOVA0_STATE_PATH": str(tmp_path), **options}
        command = [sys.executable, "-m", "nova0.cli.main", *words]
        return subprocess.run(command, env=environment, capture_output=True, text=True, timeout=60)

    return run


@pytest.mark.parametrize(("most", "level", "remedy"), [("5", "ok", ""), ("0", "blocks", "set it higher")])
def test_the_doctor_asks_it_and_not_libvirts(nova0, most, level, remedy):
    done = nova0("doctor", "--json", NOVA0_COMPUTE_DRIVER="process", NOVA0_PROCESS__MOST=most)
    findings = {finding["subject"]: finding for finding in json.loads(done.stdout)}
    assert (findings["process driver"]["level"], findings["process driver"]["remedy"]) == (level, remedy)
    assert findings["tail"]["level"] == "ok"
    assert not {"KVM", "libvirt", "dnsmasq"} & set(findings)


def test_its_options_are_shown_with_all_others(nova0):
    rows = {row["option"]: row for row in json.loads(nova0("config", "show", "--json").stdout)}
    assert rows["process.most"]["value"] == 100


def test_a_wrong_name_is_answered_with_its_name_too(on_path, tmp_path):
    with pytest.raises(DriverError, match=r"compute_driver=proces: no such driver: use fake, .*lxc, process, "):
        load_driver("proces", "lab1", "c1", tmp_path)
