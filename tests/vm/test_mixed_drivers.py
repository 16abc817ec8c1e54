"""One cloud runs virtual machines, containers and User-Mode Linux guests, used through the command line and the API."""

import json
import re

import pytest

from nova0.host.image import debian
from tests.vm import uml_kernel
from tests.vm.mixed_lab import MixedLab
from tests.vm.test_everyday import WEB_SERVER, fetch
from tests.vm.test_operations import RealCloud
from tests.waiting import wait_until

pytestmark = pytest.mark.root


@pytest.fixture(scope="module")
def lab(switch, capability_cache, tiny_image, root_filesystems):
    made = MixedLab(switch, capability_cache, tiny_image.manifest.parent)
    try:
        made.start()
        made.do("image", "add", root_filesystems["exe"], "--name", "tiny-container")
        made.do("image", "add", root_filesystems["uml"], "--name", "tiny-uml", "--uml")
        yield made
    finally:
        made.end()
        for host in made.hosts.values():
            assert not re.search("n0[tc][0-9a-f]{11}", host.run("ip", "-br", "link"))


@pytest.fixture(scope="module")
def api(lab):
    with lab.first.inside():
        yield RealCloud(lab)


@pytest.fixture(scope="module")
def addresses(lab, api):
    """Start a container and a UML guest on different hosts."""
    found = {"box": lab.launch("tiny", "box", "--container", "--flavor", "small", "--host", "lab1")}
    if uml_kernel.runs():
        found["uml"] = lab.launch("tiny-uml", "uml", "--flavor", "small", "--host", "lab2")
    return found


@pytest.fixture(params=["box", pytest.param("uml", marks=pytest.mark.full)])
def name(request):
    if request.param == "uml":
        uml_kernel.require()
    return request.param


def server_id(lab, name):
    return lab.servers()[name]["id"]


def when_up(lab, server, script):
    return wait_until(lambda: lab.shell(server, script, check=False), lambda: lab.do("log", server)[-1500:], 180, 0.5)


def disks(lab):
    return sorted(path.parent.name for host in lab.hosts.values() for path in host.state_dir.glob("*/*/*.img"))


def test_a_machine_a_container_and_a_uml_guest_ping_each_other_through_their_security_groups(lab, api, addresses):
    every = addresses | {"vm": lab.launch("tiny", "vm", "--host", "lab1")}
    for name in every:
        pings = " && ".join(f"ping -c 1 -w 20 {address} >/dev/null" for address in every.values())
        assert lab.shell(name, f"{pings} && hostname") == name

    rule = {"direction": "ingress", "protocol": "tcp", "port_range_min": 22, "port_range_max": 22}
    group = api.request("POST", "/network/v2.0/security-groups", {"security_group": {"name": "ssh"}}).json()
    rule["security_group_id"] = group["security_group"]["id"]
    assert api.request("POST", "/network/v2.0/security-group-rules", {"security_group_rule": rule}).ok
    for name, address in addresses.items():
        [port] = api.request("GET", f"/network/v2.0/ports?device_id={server_id(lab, name)}").json()["ports"]
        for groups, is_open in (([rule["security_group_id"]], False), (port["security_groups"], True)):
            assert api.request("PUT", f"/network/v2.0/ports/{port['id']}", {"port": {"security_groups": groups}}).ok
            wait_until(lambda a=address, o=is_open: lab.pings("vm", a) == o, f"{name} answers pings: {is_open}")
    lab.do("rm", "vm")
    uml_kernel.require()  # The test does not count as passed without the third guest.


def test_a_machine_with_a_memory_limit_resumes(lab, api):
    """Only this lab has cgroups. libvirt tried to lock as much memory as the limit in the saved state allowed."""
    lab.launch("tiny", "sleeper", "--host", "lab1")
    server = server_id(lab, "sleeper")
    assert api.do(server, "suspend")["status"] == "SUSPENDED"
    assert api.do(server, "resume")["status"] == "ACTIVE"
    lab.do("rm", "sleeper")


def test_a_container_stays_within_its_flavor_and_has_no_privileges(lab, addresses):
    take = "dd if=/dev/zero of=/dev/null bs={}M count=1 2>/dev/null; echo $?"
    assert lab.shell("box", take.format(60)) == "0"
    assert lab.shell("box", take.format(200)) == "137"
    assert 900 < int(lab.shell("box", "df -m / | awk 'NR == 2 { print $2 }'")) <= 1024
    denied = ("mknod /tmp/disk b 7 0", "echo 1 >/proc/sys/vm/drop_caches", "date -s 2030-01-01 2>&1 | grep -v . ")
    assert lab.shell("box", "; ".join(f"({one}) 2>/dev/null && echo allowed" for one in denied) + "; true") == ""


def test_an_unsupported_action_names_the_driver(lab, addresses):
    assert "the lxc driver does not support live migration" in lab.refusal("lab1", "migrate", "box")
    uml_kernel.require()
    assert "the uml driver does not support rescue" in lab.refusal("lab1", "rescue", "uml")


@pytest.mark.supports("lxc", "snapshot", "cold_migration")
@pytest.mark.supports("uml", "snapshot", "cold_migration")
def test_files_and_their_owners_survive_a_snapshot_and_a_cold_migration(lab, addresses, name):
    read = "cat /root/data && stat -c %u:%g /root/data"
    lab.shell(name, "echo precious >/root/data; chown 1000:2000 /root/data; sync")
    lab.do("snapshot", name, f"{name}-copy")
    lab.launch(f"{name}-copy", "copy", "--flavor", "small")
    assert lab.shell("copy", read) == "precious\n1000:2000"
    lab.do("rm", "copy")

    before = lab.servers()[name]
    assert json.loads(lab.do("migrate", name, "--cold", "--json"))["host"] != before["host"]
    assert when_up(lab, name, read) == "precious\n1000:2000"
    assert addresses[name] in lab.shell(name, "ip -4 addr show dev eth0")
    wait_until(lambda: disks(lab).count(before["id"]) == 1, "the old disk is deleted")


def test_a_guest_reboots_and_powers_off_by_itself(lab, addresses, name):
    lab.shell(name, "touch /run/before; reboot", check=False)
    when_up(lab, name, "[ ! -e /run/before ] && echo rebooted")
    lab.shell(name, "poweroff", check=False)
    wait_until(lambda: lab.servers()[name]["status"] == "SHUTOFF", f"{name} is off")
    lab.do("start", name)
    when_up(lab, name, "hostname")


@pytest.mark.full
@pytest.mark.supports("lxc", "attach_interface")
def test_a_containers_interfaces_come_and_go_and_survive_reboots(lab, api, addresses):
    box = server_id(lab, "box")
    network = api.request("POST", "/network/v2.0/networks", {"network": {"name": "second"}}).json()["network"]["id"]
    subnet = {"network_id": network, "ip_version": 4, "cidr": "10.66.0.0/24"}
    assert api.request("POST", "/network/v2.0/subnets", {"subnet": subnet}).ok
    asked = api.ask(box, "attach", "POST", "/os-interface", {"interfaceAttachment": {"net_id": network}})
    port = asked.body["interfaceAttachment"]
    assert port["mac_addr"] in lab.shell("box", "ip link show eth1")
    lab.do("restart", "box")
    when_up(lab, "box", f"ip -4 addr show eth1 | grep {port['fixed_ips'][0]['ip_address']}")
    lab.shell("box", "ip link delete eth1")
    when_up(lab, "box", f"ip link show eth1 | grep {port['mac_addr']}")
    assert api.ask(box, "detach", "DELETE", f"/os-interface/{port['port_id']}").status == 202
    api.wait_idle()
    lab.shell("box", "touch /run/before; ! ip link show eth1 && reboot", check=False)
    assert when_up(lab, "box", "[ ! -e /run/before ] && ls /sys/class/net | grep ^eth") == "eth0"


@pytest.mark.full
@pytest.mark.supports("lxc", "resize", "shelve", "rebuild")
@pytest.mark.supports("uml", "rebuild")
def test_a_container_is_resized_and_shelved_and_both_guests_are_rebuilt(lab, api, addresses):
    size = "df -m / | awk 'NR == 2 { print int($2 / 1000 + 0.5) }'"
    box = server_id(lab, "box")
    lab.shell("box", "echo kept >/root/kept")
    api.do(box, "resize", {"flavorRef": "large"})
    assert when_up(lab, "box", f"cat /root/kept; {size}") == "kept\n2"
    api.do(box, "revertResize")
    assert when_up(lab, "box", f"cat /root/kept; {size}") == "kept\n1"
    lab.do("shelve", "box")
    lab.do("unshelve", "box")
    assert when_up(lab, "box", "cat /root/kept") == "kept"
    for name, image in (("box", "tiny-container"), ("uml", "tiny-uml")):
        if name == "uml":
            uml_kernel.require()
        lab.shell(name, "touch /root/old; sync")
        lab.do("rebuild", name, image, "--yes")
        when_up(lab, name, "[ ! -e /root/old ] && echo new")
    wait_until(lambda: len(disks(lab)) == 2, lambda: disks(lab))


@pytest.mark.full
@pytest.mark.supports("uml", "swap_and_ephemeral_disks")
def test_a_uml_guest_has_its_local_disks(lab, api):
    uml_kernel.require()
    flavor = {"name": "disks", "vcpus": 1, "ram": 64, "disk": 1, "swap": 16, "OS-FLV-EXT-DATA:ephemeral": 1}
    assert api.request("POST", "/v2.1/flavors", {"flavor": flavor}).ok
    lab.launch("tiny-uml", "disks", "--flavor", "disks")
    lab.shell("disks", "swapon $(findfs LABEL=swap) && mount LABEL=ephemeral0 /mnt && echo kept >/mnt/f && umount /mnt")
    lab.do("migrate", "disks", "--cold")
    assert when_up(lab, "disks", "mount LABEL=ephemeral0 /mnt; cat /mnt/f") == "kept"
    lab.do("rm", "disks")


@pytest.mark.full
def test_a_container_runs_its_user_data_and_has_a_floating_ip(lab, switch, tmp_path):
    (script := tmp_path / "web.sh").write_text(WEB_SERVER)
    lab.do("network", "lan", "10.77.0.200-10.77.0.209")
    web = json.loads(lab.do("launch", "tiny", "web", "--container", "--lan", "--user-data", script, "--wait", "--json"))
    wait_until(lambda: fetch(switch, web["lan_address"]) == "hello\n", "the LAN reaches the container")
    lab.do("rm", "web")


@pytest.mark.long
def test_debian_starts_in_a_container_with_systemd_and_cloud_init(lab, tmp_path):
    # The lab has no route to a package mirror, so `launch` cannot build the image there.
    lab.do("image", "add", debian.build_container(tmp_path), "--name", "debian-container", "--user", debian.USER)
    (config := tmp_path / "user-data").write_text("#cloud-config\nruncmd:\n- touch /var/tmp/configured\n")
    words = ("launch", "debian", "deb", "--container", "--user-data", str(config), "--wait")
    assert "deb is ready" in lab.nova0("lab1", *words, timeout_s=1500)
    assert lab.shell("deb", "id -un; hostname; cloud-id; ls /var/tmp/configured").split() == [
        *("debian", "deb", "openstack", "/var/tmp/configured")
    ]
    assert lab.shell("deb", "systemctl is-system-running --wait; systemctl --failed --no-legend", False) == "running"
    lab.do("stop", "deb")
    assert "Reached target" in lab.do("log", "deb").rpartition("login:")[2]
    lab.do("rm", "deb")


@pytest.mark.full
@pytest.mark.supports("lxc", "evacuate")
def test_a_container_outlives_its_agent_and_is_evacuated_from_a_fenced_host(lab, addresses):
    lab.launch("tiny", "far", "--container", "--host", "lab2")
    address = lab.servers()["far"]["addresses"][0]
    lab.launch("tiny", "near", "--container", "--host", "lab1")
    lab.kill_agents("lab2")
    assert lab.pings("near", address)
    wait_until(lambda: any(state != "up" for state in lab.agents("lab1").values()), "lab2 is unreachable")
    lab.do("fence", "lab2", "--force")
    lab.do("evacuate-host", "lab2", "far", "--yes")
    assert when_up(lab, "far", "hostname") == "far" and lab.servers()["far"]["host"] == "lab1"
