"""Verifies with real guests how a host starts, cleans up and reconciles its guests, and what it exposes."""

import base64
import os
import signal
import sqlite3
import subprocess
from contextlib import closing, suppress
from pathlib import Path

import pytest

from tests.operations.client import HOST
from tests.vm.hosts import run
from tests.vm.test_operations import RealCloud
from tests.vm.test_three_hosts import NOVA0, Lab
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.long]
RUNNING = 1
SLOWLY = {"timeout_s": 300, "interval_s": 0.5}


class UnequalLab(Lab):
    """The host lab2 offers only QEMU's default CPU, which lacks features that guests get on lab1."""

    def environment(self, name):
        return super().environment(name) | ({"NOVA0_LIBVIRT__CPU_MODE": "none"} if name == "lab2" else {})


@pytest.fixture(scope="module")
def _real(switch, capability_cache, tiny_image):
    lab = UnequalLab(switch, capability_cache, tiny_image.manifest.parent, hosts=2)
    try:
        lab.start()
        with lab.first.inside():
            yield RealCloud(lab)
    finally:
        lab.end()


@pytest.fixture
def real(_real):
    yield _real
    _real.clear()


def leftovers(real, host):
    return [
        *real.guests(host),
        *real.taps(host),
        *real.connectors(host),
        *real.host_dirs[host].glob("instances/*/*.qcow2"),
    ]


def public_tcp_ports(host):
    addresses = (line.split()[3].rpartition(":") for line in host.run("ss", "-Hltn").splitlines())
    return {int(port) for address, _, port in addresses if address != "127.0.0.1"}


@pytest.mark.covers("S020")
def test_the_smoke_script_logs_in_to_a_guest(real):
    environment = real.lab.environment("lab1") | {"NOVA0": str(NOVA0)}
    smoke = Path(__file__).parents[2] / "scripts/smoke"
    done = subprocess.run([smoke], env=environment, capture_output=True, text=True, timeout=600)
    assert done.returncode == 0 and done.stdout.endswith("smoke: all well\n"), done.stderr + done.stdout
    assert real.lab.servers() == {}


@pytest.mark.covers("S052", "S373")
def test_the_api_has_its_default_port_and_a_host_listens_only_for_the_mesh(real):
    real.boot(host="lab2")
    assert real.session.get("http://127.0.0.1:8774/v2.1/").json()["version"]["id"] == "v2.1"
    assert set() < public_tcp_ports(real.lab.hosts["lab2"]) <= set(range(7740, 7760))


@pytest.mark.covers("S290", "S378")
def test_a_guest_reads_its_config_drive_and_powers_itself_off(real):
    script = "#!/bin/sh\nmount -t iso9660 -o ro $(findfs LABEL=config-2) /mnt\n"
    script += "grep -o from-the-api /mnt/openstack/latest/meta_data.json > /dev/console\npoweroff\n"
    user_data = base64.b64encode(script.encode()).decode()
    server = real.boot(
        host="lab2", networks="none", config_drive=True, metadata={"a": "from-the-api"}, user_data=user_data
    )
    wait_until(lambda: real.show(server)["status"] == "SHUTOFF", lambda: real.nova0("log", server), **SLOWLY)
    assert "from-the-api" in real.nova0("log", server)


@pytest.mark.covers("S290")
def test_a_stopped_server_that_is_started_through_libvirt_is_stopped_again(real):
    server = real.boot(host="lab2", networks="none")
    with real.libvirt("lab2") as connection:
        domain = connection.lookupByUUIDString(server)
        domain.destroy()
        wait_until(lambda: real.rested(server)["status"] == "SHUTOFF", "the server is stopped", **SLOWLY)
        domain.create()
        wait_until(lambda: not domain.isActive(), "the guest is stopped again", **SLOWLY)
    assert real.rested(server)["status"] == "SHUTOFF"


@pytest.mark.covers("S163")
def test_a_live_migration_to_a_host_with_fewer_cpu_features_is_refused(real):
    server = real.boot(host="lab1")
    asked = real.act(server, "os-migrateLive", {"host": "lab2", "block_migration": "auto"})
    assert real.rested(server)[HOST] == "lab1" and "for guest CPUs" in real.outcome(asked)[1]
    assert real.guests("lab1")[server]["power"] == RUNNING and leftovers(real, "lab2") == []


@pytest.mark.covers("S273")
def test_a_guest_that_qemu_cannot_start_leaves_nothing(real):
    def upload(**attributes):
        image = real.request("POST", "/image/v2/images", {"container_format": "bare", **attributes}).json()["id"]
        headers = {"Content-Type": "application/octet-stream"}
        real.session.put(f"{real.url}/image/v2/images/{image}/file", bytes(512), headers=headers).raise_for_status()
        return image

    image = upload(disk_format="raw", kernel_id=upload(disk_format="aki", container_format="aki"))
    volume = {"uuid": real.new_volume(), "source_type": "volume", "destination_type": "volume"}
    shown = real.rested(real.create(host="lab2", imageRef=image, block_device_mapping_v2=[volume]).server)
    assert shown["status"] == "ERROR" and "invalid kernel header" in shown["fault"]["message"], shown
    assert leftovers(real, "lab2") == []


@pytest.mark.covers("S045", "S257", "S260", "S274")
def test_three_guests_resume_after_their_host_loses_all_its_processes(real):
    """A changed boot ID stands for a reboot. test_debian13.py reboots a whole machine that has one guest."""
    servers, host = [real.boot(host="lab2") for _ in range(3)], real.lab.hosts["lab2"]
    with real.libvirt("lab2") as connection:
        assert [(one.isPersistent(), one.autostart()) for one in connection.listAllDomains()] == [(1, 0)] * 3
    real.lab.kill_agents("lab2")
    for pid in run("ip", "netns", "pids", host.namespace).split():
        with suppress(ProcessLookupError):
            os.kill(int(pid), signal.SIGKILL)
    wait_until(lambda: not run("ip", "netns", "pids", host.namespace), "the host has no process")
    assert run("pgrep", "-f", "|".join(servers), check=False) == ""
    next(host.state_dir.rglob("boot-id")).write_text("an earlier boot")
    real.lab.nova0("lab2", "up", "--daemon", timeout_s=300)
    wait_until(lambda: [one["power"] for one in real.guests("lab2").values()] == [RUNNING] * 3, "all run", **SLOWLY)
    assert [real.rested(server)["status"] for server in servers] == ["ACTIVE"] * 3


@pytest.mark.covers("S293")
def test_the_guest_of_a_forcibly_deleted_record_is_logged_and_removed_once_it_is_unassigned(real):
    def update(assignments):
        with closing(sqlite3.connect(real.store_location)) as store, store:
            store.execute(f"UPDATE instance SET {assignments} WHERE uuid = ?", [server])

    server, log = real.boot(host="lab2", networks="none"), real.controller_dir / "log/controller.log"
    update("deleted_at = created_at, vm_state = 'deleted'")
    wait_until(lambda: f"{server} is marked as deleted" in log.read_text(), "the guest is reported", **SLOWLY)
    assert server in leftovers(real, "lab2")
    update("host = NULL")
    wait_until(lambda: not leftovers(real, "lab2"), "the periodic task removes the guest", **SLOWLY)
