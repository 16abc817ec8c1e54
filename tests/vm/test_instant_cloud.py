"""Tests instant servers on two hosts with real guests. The tests share one cloud, and run in this order."""

import json
import shutil
from pathlib import Path

import pytest

from nova0.host.virt.libvirt.tap_grip import process_of
from nova0.objects.instant import BOOTED_NOTE, CLONED_NOTE, IMAGE_PROPERTY, PROTOCOL_PROPERTY, SERVER_PROPERTY
from tests.api.served import login
from tests.operations import checker
from tests.operations.cases import LIVE
from tests.operations.client import HOST
from tests.vm.test_operations import RealCloud
from tests.vm.test_three_hosts import Lab
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.full]
IDENTITY = "cat /etc/machine-id; dropbearkey -y -f /etc/dropbear/ed25519 | grep -o 'AAAA[^ ]*'"


class InstantCloud(RealCloud):
    def launch(self, name, *options, image="tiny"):
        words = ("launch", image, name, "--flavor", "small", "--host", "lab1", "--json", *options)
        return json.loads(self.nova0(*words))

    def templates(self, host="lab1"):
        return sorted(self.host_dirs[host].glob("images/_templates/*/*/memory"))

    def console(self, server):
        return self.request("POST", f"/v2.1/servers/{server}/action", {"os-getConsoleOutput": {}}).json()["output"]

    def change_image(self, operation, name, value="", image=None):
        headers = {"Content-Type": "application/openstack-images-v2.1-json-patch"}
        change = {"op": operation, "path": f"/{name}"} | ({"value": value} if value else {})
        answer = self.session.patch(f"{self.url}/image/v2/images/{image or self.image}", json=[change], headers=headers)
        assert answer.ok, answer.text


@pytest.fixture(scope="module")
def real(switch, capability_cache, tiny_image):
    lab = Lab(switch, capability_cache, tiny_image.manifest.parent, hosts=2)
    lab.options |= {f"NOVA0_{kind}_ALLOCATION_RATIO": "20" for kind in ("CPU", "RAM", "DISK")}
    try:
        lab.start()
        with lab.first.inside():
            cloud = InstantCloud(lab)
            key = {"name": "mine", "public_key": cloud.sql("SELECT public_key FROM keypair")[0][0]}
            cloud.request("POST", "/v2.1/os-keypairs", {"keypair": key})
            yield cloud
    finally:
        lab.end()


def test_twenty_clones_have_different_random_streams_host_keys_and_machine_ids(real):
    wanted = {"metadata": {SERVER_PROPERTY: "true"}, "host": "lab1", "key_name": "mine"}
    [(project,)] = real.sql("SELECT id FROM project WHERE name = 'demo'")
    assert real.request("PUT", f"/v2.1/os-quota-sets/{project}", {"quota_set": {"instances": 20, "cores": 20}}).ok
    servers = []
    for _ in range(5):  # The first four wait for one template.
        servers += [real.create(**wanted).server for _ in range(4)]
        real.wait_idle()
    [template] = real.templates()
    rows = []
    for server in servers:
        assert real.show(server)["status"] == "ACTIVE", real.show(server)
        assert real.console(server).startswith(CLONED_NOTE)
        script = "hostname; cat /sys/class/net/eth0/address /proc/sys/kernel/random/boot_id"
        script += f"; head -c 16 /dev/urandom | xxd -p; {IDENTITY}"
        rows.append(row := real.ssh(script, server).split())
        [port] = (shown := real.show(server))["addresses"]["private"]
        assert row[:2] == [shown["OS-EXT-SRV-ATTR:hostname"], port["OS-EXT-IPS-MAC:mac_addr"]]
        maps = Path(f"/proc/{process_of(server, template.stat().st_uid)}/maps").read_text().splitlines()
        assert any(line.split()[1] == "rw-p" and int(line.split()[4]) == template.stat().st_ino for line in maps)
    assert [len(set(column)) for column in zip(*rows, strict=True)] == [20] * 6
    real.clear()


def test_another_project_gets_its_own_template(real):
    real.boot(metadata={SERVER_PROPERTY: "true"}, host="lab1", networks="none")
    before, token = real.templates(), real.session.headers["X-Auth-Token"]
    password = (real.controller_dir / "secrets/admin.password").read_text().strip()
    answer = real.request("POST", "/identity/v3/auth/tokens", login("admin", "admin", password))
    real.session.headers["X-Auth-Token"] = answer.headers["X-Subject-Token"]
    try:
        other = real.boot(metadata={SERVER_PROPERTY: "true"}, host="lab1", networks="none")
        assert real.console(other).startswith(CLONED_NOTE)
    finally:
        real.session.headers["X-Auth-Token"] = token
    assert len(real.templates()) == len(before) + 1
    real.clear()


def test_a_clone_is_an_ordinary_server_without_its_template(real, tmp_path):
    (tmp_path / "data").write_text("#!/bin/sh\necho precious >> /root/data\n")
    made = real.launch("one", "--instant", "--user-data", str(tmp_path / "data"), "--wait")
    server, kept = made["id"], f"cat /root/data; {IDENTITY}"
    assert made["instant"] is True
    identity = real.ssh(f"echo memory > /dev/shm/data; {kept}")
    assert identity.startswith("precious\n")
    shutil.rmtree(real.host_dirs["lab1"] / "images/_templates")

    real.nova0("snapshot", "one", "copy")
    assert real.do(server, "os-migrateLive", LIVE | {"host": "lab2"})[HOST] == "lab2"
    assert not real.templates("lab2")
    assert real.do(server, "os-migrateLive", LIVE | {"host": "lab1"})[HOST] == "lab1"
    assert real.ssh(f"cat /dev/shm/data; {kept}") == f"memory\n{identity}"

    copy = real.launch("two", "--instant", image="copy")
    data, *own = real.ssh(f"echo memory > /dev/shm/data; {kept}", "two").split()
    assert copy["instant"] and data == "precious" and len(own) == 2 and not set(own) & set(identity.split())
    shutil.rmtree(real.host_dirs["lab1"] / "images/_templates")
    real.do(copy["id"], "suspend")
    real.do(copy["id"], "resume")
    assert real.ssh("cat /dev/shm/data", "two") == "memory"
    real.do(copy["id"], "migrate")
    assert real.do(copy["id"], "confirmResize")[HOST] == "lab2"
    assert real.ssh(kept, "two").split() == [data, *own]
    checker.settle(real)
    real.clear()


def test_a_clone_reboots_stops_and_starts_with_its_own_disk(real):
    server = real.launch("one", "--instant")["id"]
    identity = real.ssh(f"echo precious > /root/data; cat /root/data; {IDENTITY}")
    wait_until(lambda: "login:" in real.console(server), "init has started", interval_s=0.2)
    real.nova0("ssh", "one", "reboot", check=False)
    wait_until(lambda: real.console(server).count("login:") == 2, "it has rebooted", timeout_s=120, interval_s=0.2)
    assert real.ssh(f"cat /root/data; {IDENTITY}") == identity
    real.do(server, "os-stop")
    real.do(server, "os-start")
    assert real.ssh(f"cat /root/data; {IDENTITY}") == identity
    real.clear()


def test_the_image_property_asks_for_a_clone_and_an_unsuitable_image_boots_normally(real):
    real.change_image("add", IMAGE_PROPERTY, "true")
    try:
        assert real.launch("one")["instant"] is True
        real.change_image("remove", PROTOCOL_PROPERTY)
        done = real.lab._run("lab1", ("launch", "tiny", "two", "--flavor", "small"), 300, "")
        assert done.returncode == 0, done.stderr
        assert f"two boots normally instead of instantly, because its image lacks the property {PROTOCOL_PROPERTY}" in (
            done.stderr
        )
        assert real.ssh("hostname", "two") == "two"
    finally:
        real.change_image("remove", IMAGE_PROPERTY)
        real.change_image("add", PROTOCOL_PROPERTY, "1")
    real.clear()


def test_a_launch_takes_a_paused_spare_with_its_own_identity_also_after_an_agent_restart(real, tmp_path):
    def qemu_of(server):
        try:
            return process_of(server, real.templates()[0].stat().st_uid)
        except OSError:
            return None

    (tmp_path / "data").write_text("#!/bin/sh\necho precious >> /root/data\n")
    spare = real.launch("spare", "--spare")
    assert (spare["status"], spare["instant"]) == ("SHUTOFF", True)
    paused = qemu_of(spare["id"])
    made = real.launch("one", "--instant", "--user-data", str(tmp_path / "data"), "--wait")
    assert (made["id"], made["instant"], qemu_of(made["id"])) == (spare["id"], True, paused) and paused
    first = real.ssh(f"hostname; cat /root/data; {IDENTITY}").split()
    assert first[:2] == ["one", "precious"]

    real.wait_idle()
    [(second,)] = real.sql("SELECT uuid FROM instance WHERE name = 'spare' AND deleted_at IS NULL")
    before = qemu_of(second)
    real.nova0("down")
    real.nova0("up", "--daemon")
    wait_until(lambda: qemu_of(second) not in (None, before), "the spare is warm again", timeout_s=90, interval_s=0.5)
    assert real.show(second)["status"] == "SHUTOFF"
    assert real.launch("two", "--instant")["id"] == second
    assert not set(real.ssh(f"hostname; {IDENTITY}", "two").split()) & set(first)
    assert real.do(second, "os-migrateLive", LIVE | {"host": "lab2"})[HOST] == "lab2"
    assert real.ssh("hostname", "two") == "two"
    real.clear()
    assert not list(real.host_dirs["lab1"].glob("images/_templates/spares/*"))


def test_a_restarted_agent_keeps_confirmed_clones_and_destroys_an_unconfirmed_one(real):
    real.launch("one", "--instant")
    real.ssh("echo memory > /dev/shm/data")
    templates = [(path, path.stat().st_ino) for path in real.templates()]
    real.nova0("down")
    real.lab.options["NOVA0_CRASH_AT"] = "host.instant.resumed"
    real.nova0("up", "--daemon")
    del real.lab.options["NOVA0_CRASH_AT"]
    server = real.create(name="two", metadata={SERVER_PROPERTY: "true"}, host="lab1", key_name="mine").server
    assert real.rested(server)["status"] == "ACTIVE"
    assert real.console(server).startswith(BOOTED_NOTE + "its host's agent was restarted")
    assert real.ssh("hostname", "two") == "two"
    assert real.ssh("cat /dev/shm/data") == "memory"
    assert [(path, path.stat().st_ino) for path in real.templates()] == templates != []
    checker.settle(real)


def test_destroy_removes_the_templates(real):
    assert "removed: the templates of instant servers" in real.nova0("destroy", "--force", "--yes")
    assert not (real.host_dirs["lab1"] / "images/_templates").exists()
