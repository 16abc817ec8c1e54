"""Operations on real guests on two hosts, by the command line where it has them: what a guest wrote is there after
each. The tests go on with one server, in this order."""

from __future__ import annotations

import json
import os
import re
import subprocess
import xml.etree.ElementTree as ET
from contextlib import suppress
from pathlib import Path
from typing import Any

import libvirt
import pytest
import requests

from nova0.host.virt.libvirt import guest_xml
from tests.api.served import login
from tests.operations import checker
from tests.operations.client import HOST, Client
from tests.operations.explorer import explore
from tests.vm.test_three_hosts import Lab
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.full]


class RealCloud(Client):
    flavors = ("small", "large")
    pause_s, timeout_s = 0.2, 450.0

    def __init__(self, lab: Lab) -> None:
        super().__init__()
        self.lab, self.url, self.session = lab, "http://127.0.0.1:8774", requests.Session()
        self.controller_dir, self.store_location = lab.first.state_dir, lab.first.state_dir / "store.sqlite"
        self.host_dirs = {name: host.state_dir for name, host in lab.hosts.items()}
        self.session.trust_env = False
        if shared := lab.options.get("NOVA0_SHARED_STORAGE_PATH"):
            self.shared = Path(shared)
        password = (self.controller_dir / "secrets/admin.password").read_text().strip()
        answer = self.request("POST", "/identity/v3/auth/tokens", login("admin", "demo", password))
        self.session.headers["X-Auth-Token"] = answer.headers["X-Subject-Token"]
        [(self.image,)] = self.sql("SELECT id FROM image WHERE name = 'tiny'")
        [(self.network,)] = self.sql("SELECT id FROM network")
        for name, ram, disk in (("small", 128, 1), ("large", 192, 2)):
            self.request(
                "POST", "/v2.1/flavors", {"flavor": {"id": name, "name": name, "vcpus": 1, "ram": ram, "disk": disk}}
            )

    def nova0(self, *words: str, **how: Any) -> str:
        return self.lab.nova0("lab1", *words, timeout_s=300, **how)

    def ssh(self, command: str, server: str = "one") -> str:
        """Once it answers."""
        ran = lambda: self.nova0("ssh", server, f"{command}; echo .", check=False)  # noqa: E731
        return (
            wait_until(ran, lambda: self.nova0("log", server)[-1500:], timeout_s=150, interval_s=0.5)
            .strip()
            .removesuffix(".")
            .strip()
        )

    def libvirt(self, host: str) -> Any:
        return libvirt.open(
            f"qemu+unix:///system?socket={next((self.host_dirs[host] / 'libvirt').rglob('libvirt-sock'))}"
        )

    def guests(self, host: str) -> dict[str, dict[str, Any]]:
        while True:
            try:
                return self._guests(host)
            except libvirt.libvirtError as error:
                if error.get_error_code() != libvirt.VIR_ERR_NO_DOMAIN:  # removed while it was looked at
                    raise

    def _guests(self, host: str) -> dict[str, dict[str, Any]]:
        found = {}
        with self.libvirt(host) as connection:
            for domain in connection.listAllDomains():
                tree = ET.fromstring(domain.XMLDesc(libvirt.VIR_DOMAIN_XML_INACTIVE))
                boots = (tree.findall("devices/disk[boot]/source") or tree.findall("devices/disk/source"))[0]
                found[domain.UUIDString()] = {
                    "power": 7 if domain.hasManagedSaveImage() else {1: 1, 3: 3}.get(domain.state()[0], 4),
                    "disk": Path(boots.get("file", "")).stem.partition("-")[2],
                    "volumes": list(guest_xml.volumes(domain.XMLDesc())),
                    "memory_mb": domain.maxMemory() // 1024,
                    "macs": [target.get("dev") for target in tree.iterfind("devices/interface/target")],
                }
        return found

    def connectors(self, host: str) -> set[str]:
        return {path.name for path in self.host_dirs[host].glob("images/_nbd/*")}

    def taps(self, host: str) -> set[str]:
        return set(re.findall(r"n0t[0-9a-f]{11}", self.lab.hosts[host].run("ip", "-br", "link")))


@pytest.fixture(scope="module")
def real(switch, capability_cache, tiny_image):
    lab = Lab(switch, capability_cache, tiny_image.manifest.parent, hosts=2)
    lab.options["NOVA0_SERVER_METRICS_INTERVAL"] = "2"
    try:
        lab.start()
        with lab.first.inside():
            yield RealCloud(lab)
    finally:
        lab.end()


@pytest.fixture(scope="module")
def server(real):
    made = json.loads(real.nova0("launch", "tiny", "one", "--flavor", "small", "--json"))["id"]
    real.ssh("echo precious > /root/data")
    return made


@pytest.mark.covers("S258", "S231")
@pytest.mark.supports("libvirt", "snapshot")
def test_a_snapshot_of_a_running_guest_has_what_was_not_yet_on_its_disk(real, server):
    real.ssh("echo fresh > /root/unsynced")
    real.nova0("snapshot", "one", "copy")
    assert real.ssh("echo later > /root/unsynced && sync && echo thawed") == "thawed"
    real.nova0("launch", "copy", "two", "--flavor", "small")
    assert real.ssh("cat /root/data /root/unsynced", "two").split() == ["precious", "fresh"]


@pytest.mark.covers("S278")
@pytest.mark.supports("libvirt", "suspend")
def test_a_suspended_guest_goes_on_with_its_memory_and_is_copied_in_any_state(real, server):
    real.ssh("echo memory > /dev/shm/data")
    for action, status in (("suspend", "SUSPENDED"), ("pause", "PAUSED")):
        real.do(server, action)
        assert real.do(server, "createImage", {"name": status})["status"] == status
        checker.settle(real)
        real.nova0("start", "one")
    assert real.ssh("cat /dev/shm/data /root/data").split() == ["memory", "precious"]


@pytest.mark.covers("S277", "S289", "S339")
@pytest.mark.supports("libvirt", "set_password", "diagnostics", "crash_dump")
def test_password_counters_and_an_interrupt(real, server):
    real.do(server, "changePassword", {"adminPass": "open sesame"})
    hashed = real.ssh("grep ^root: /etc/shadow | cut -d: -f2")
    assert real.ssh(f"mkpasswd -m sha512 -S '{hashed.split('$')[2]}' 'open sesame'") == hashed
    post = r"printf 'POST /openstack/latest/password HTTP/1.0\r\nContent-Length: 4\r\n\r\nQUJD'"
    post += " | nc -w 9 169.254.169.254 80 | head -n 1"
    assert re.findall(r" ([0-9]{3}) ", real.ssh(f"{post}; {post}")) == ["200", "409"]
    assert real.request("GET", f"/v2.1/servers/{server}/os-server-password").json() == {"password": "QUJD"}
    counters = lambda: real.request("GET", f"/v2.1/servers/{server}/diagnostics").json()  # noqa: E731
    before = counters()["nic_details"][0]
    real.do(server, "trigger_crash_dump")
    assert "NMI received" in real.ssh("dmesg; seq 50000; date > /root/now; sync")
    after = counters()
    [sent, received] = [after["nic_details"][0][name] - before[name] for name in ("tx_octets", "rx_octets")]
    assert sent > 250_000 > received > 0
    assert after["cpu_details"][0]["time"] and after["disk_details"][0]["write_bytes"]
    samples = lambda: real.request("GET", f"/nova0/v1/servers/{server}/metrics").json()["metrics"]["samples"]  # noqa: E731
    busy = wait_until(
        lambda: [one for one in samples() if (one["net_tx_bytes_per_s"] or 0) > 20_000], samples, interval_s=0.5
    )[-1]
    assert 0 < busy["cpu_percent"] <= 100 and busy["memory_mib"] > 16 and None not in busy.values(), busy


@pytest.mark.supports("libvirt", "attach_interface")
def test_an_interface_comes_and_goes_while_it_runs(real, server):
    network = real.request("POST", "/network/v2.0/networks", {"network": {"name": "second"}}).json()["network"]["id"]
    real.request(
        "POST", "/network/v2.0/subnets", {"subnet": {"network_id": network, "ip_version": 4, "cidr": "10.66.0.0/24"}}
    )
    asked = real.ask(
        server, "attach", "POST", "/os-interface", {"interfaceAttachment": {"net_id": network, "tag": "back"}}
    )
    assert asked.status == 200, asked
    port = asked.body["interfaceAttachment"]
    wait_until(lambda: port["mac_addr"] in real.ssh("ip link"))
    assert port["fixed_ips"][0]["ip_address"] in real.ssh(
        "ip link set eth1 up; udhcpc -i eth1 -n -q -t 20 -T 1 -s /bin/true 2>&1"
    )
    assert '"tags": ["back"]' in real.ssh("wget -qO- http://169.254.169.254/openstack/latest/meta_data.json")
    assert real.ask(server, "detach", "DELETE", f"/os-interface/{port['port_id']}").status == 202
    wait_until(lambda: port["mac_addr"] not in real.ssh("ip link"))
    checker.settle(real)


def test_a_port_that_comes_back_before_its_guest_has_let_go_of_it_works(real, server):
    """So it is, too, when a detach is undone because the host's answer was lost."""
    [(network,)] = real.sql("SELECT id FROM network WHERE name = 'second'")
    port = real.request("POST", "/network/v2.0/ports", {"port": {"network_id": network}}).json()["port"]

    def attach():
        asked = real.ask(server, "attach", "POST", "/os-interface", {"interfaceAttachment": {"port_id": port["id"]}})
        assert asked.status == 200, asked

    def detach():
        assert real.ask(server, "detach", "DELETE", f"/os-interface/{port['id']}").status == 202
        real.wait_idle()

    attach()
    wait_until(lambda: port["mac_address"] in real.ssh("ip link"))
    first = real.ssh("cat /sys/class/net/eth1/ifindex")
    real.do(server, "pause")
    detach()
    attach()
    real.do(server, "unpause")
    wait_until(lambda: real.ssh("cat /sys/class/net/eth1/ifindex") not in ("", first), "it lets go, and gets it again")
    leased = real.ssh("ip link set eth1 up; udhcpc -i eth1 -n -q -t 20 -T 1 -s /bin/true 2>&1")
    assert port["fixed_ips"][0]["ip_address"] in leased
    detach()
    checker.settle(real)


@pytest.mark.supports("libvirt", "rescue")
def test_a_rescued_server_has_its_disk_beside_it(real, server):
    real.nova0("rescue", "one")
    assert (
        real.ssh("ls /root; mount /dev/vdb /mnt; cat /mnt/root/data; echo mended > /mnt/root/more; umount /mnt")
        == "precious"
    )
    real.nova0("unrescue", "one")
    assert real.ssh("cat /root/data /root/more").split() == ["precious", "mended"]


@pytest.mark.covers("S279", "S006")
@pytest.mark.supports("libvirt", "cold_migration")
def test_it_migrates_with_its_data_and_address_and_goes_back_without_what_it_wrote_there(real, server):
    before, other = real.show(server), real.lab.servers()["two"]["addresses"][0]
    reaches = f"ping -c 1 -w 20 {other} > /dev/null && cat /root/data"
    assert real.do(server, "migrate")[HOST] != before[HOST]
    assert real.ssh(f"{reaches}; echo lost > /root/data") == "precious"
    checker.settle(real)
    real.nova0("resize", "--revert", "one")
    assert (real.show(server)[HOST], real.ssh(reaches)) == (before[HOST], "precious")


@pytest.mark.covers("S279", "S280")
@pytest.mark.supports("libvirt", "resize")
def test_it_is_resized(real, server):
    real.nova0("resize", "one", "large", "--confirm")
    data, sectors, _, memory_kib, _ = real.ssh("cat /root/data /sys/block/vda/size; head -n 1 /proc/meminfo").split()
    assert (data, int(sectors) * 512) == ("precious", 2 << 30) and int(memory_kib) > 128 << 10


def test_a_header_that_names_a_file_of_roots_gets_it_for_nobody(real, server):
    [(two, host)] = real.sql("SELECT uuid, host FROM instance WHERE name = 'two'")
    real.do(two, "os-stop")
    secret, disk = real.controller_dir / "secrets/admin.password", real.host_dirs[host] / f"instances/{two}/disk.qcow2"
    subprocess.run(["qemu-img", "rebase", "-u", "-F", "raw", "-b", secret, disk], check=True)
    for action, body in (("createImage", {"name": "loot"}), ("os-start", None)):
        asked = real.act(two, action, body)
        real.wait_idle()
        assert real.outcome(asked)[0] == "failed" and secret.stat().st_uid == 0
    assert disk.parent.parent.stat().st_uid == 0
    real.do(two, "forceDelete")


@pytest.mark.covers("S287")
@pytest.mark.supports("libvirt", "shelve")
def test_it_is_shelved_and_comes_back(real, server):
    real.nova0("shelve", "one")
    assert not any(server in real.guests(host) for host in real.host_dirs)
    real.nova0("unshelve", "one")
    assert real.ssh("cat /root/data") == "precious"


@pytest.mark.covers("S290")
def test_a_domain_that_somebody_removed_comes_back_by_a_hard_reboot_and_its_disk_can_be_imported(real, server):
    real.nova0("ssh", "one", "poweroff", check=False)
    wait_until(lambda: real.show(server)["status"] == "SHUTOFF", "it has stopped from inside", interval_s=0.2)
    host = real.rested(server)[HOST]
    snapshot = real.act(server, "createImage", {"name": "stopped"}).body["image_id"]
    real.wait_idle()
    with real.libvirt(host) as connection:
        connection.lookupByUUIDString(server).undefine()
    [disk] = real.host_dirs[host].glob(f"instances/{server}/*.qcow2")
    image = json.loads(real.nova0("import", str(disk), "three", "--flavor", "large", "--yes", "--json"))["image_id"]
    for copy in (image, snapshot):
        subprocess.run(["qemu-img", "compare", "-q", disk, real.controller_dir / "images" / copy], check=True)
    real.nova0("rm", "three")
    real.nova0("restart", "--hard", "one")
    assert real.ssh("cat /root/data") == "precious"


@pytest.mark.supports("libvirt", "rebuild")
def test_a_rebuild_replaces_its_data_and_keeps_its_address(real, server):
    addresses = real.show(server)["addresses"]
    real.nova0("rebuild", "one", "--yes")
    assert (real.ssh("ls /root"), real.show(server)["addresses"]) == ("", addresses)
    checker.settle(real)
    real.clear()
    checker.settle(real)


@pytest.mark.long
@pytest.mark.timeout(3000)
@pytest.mark.parametrize("seed", range(3))
def test_the_explorer_on_real_guests(real, seed):
    def kill(rng):
        """Its supervisor starts it again."""
        machine, process = rng.choice([("lab1", "controller"), ("lab1", "host"), ("lab2", "host")])
        pid = real.lab.pid(machine, process)
        os.kill(pid, 9)

        def back():
            with suppress(FileNotFoundError):
                return real.lab.pid(machine, process) != pid

        wait_until(back, f"{machine} {process} is back", timeout_s=120, interval_s=0.5)

    try:
        print(explore(real, seed, 30, [kill], servers=2))
    finally:
        print(*real.sql("SELECT subject, kind, state, error FROM operation ORDER BY id"), sep="\n")
        real.clear()
    checker.settle(real)
