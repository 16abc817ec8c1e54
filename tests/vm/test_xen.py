"""A real Xen host, `xen1`, runs PV guests in a cloud whose controller, `lab1`, also runs QEMU guests.

Only the Xen host is emulated. The tests share the server `pv`, and leave it running.
"""

import contextlib
import json
import platform
import subprocess

import gevent
import pytest

from nova0.host.image import debian
from nova0.objects.network.topology import tap_name
from tests.vm import xen_machine
from tests.vm.hosts import run
from tests.vm.mixed_lab import MixedLab
from tests.vm.test_operations import RealCloud
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.long, pytest.mark.timeout(3600)]
SIZE = ("--cpus", "1", "--memory", "256M", "--disk", "1G")


@pytest.fixture(scope="module", autouse=True)
def debian_build(tmp_path_factory):
    """Build Debian in the background, with the generic kernel, because GRUB for PV cannot unpack the cloud kernel."""

    def shrink_initrd(tree):  # Under emulation, GRUB reads 300 KiB in a second.
        (tree / "etc/initramfs-tools/conf.d/small").write_text("MODULES=list\n")
        (tree / "etc/initramfs-tools/modules").write_text("xen-blkfront\ncrc32c_generic\next4\n")
        run("chroot", str(tree), "update-initramfs", "-u", timeout_s=900)

    linux = "linux /vmlinuz root=LABEL=root ro console=hvc0 mitigations=off systemd.default_timeout_start_sec=900"
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(debian, "PACKAGES", [name.replace("-cloud-amd64", "-amd64") for name in debian.PACKAGES])
        patch.setattr(debian, "_add_instant_support", shrink_initrd)
        patch.setitem(debian.FILES, "boot/grub/grub.cfg", f"{linux}\ninitrd /initrd.img\nboot\n")
        build = gevent.spawn(debian.build, tmp_path_factory.mktemp("debian"))
        yield build
        build.kill()


@pytest.fixture(scope="module")
def dom0(switch, tiny_image, tmp_path_factory):
    with xen_machine.booted(switch, tiny_image, tmp_path_factory.mktemp("xen")) as machine:
        yield machine


@pytest.fixture(scope="module")
def lab(switch, capability_cache, tiny_image, dom0):
    made = MixedLab(switch, capability_cache, tiny_image.manifest.parent, hosts=1, drivers="libvirt")
    try:
        made.start()
        made.do("image", "build", "tiny", "--xen", "--from", tiny_image.manifest.parent)
        dom0.run("nova0 join - --daemon --driver xen --host xen1", given=made.do("token").split()[-1])
        wait_until(lambda: "xen1" in made.do("hosts"), "xen1 has reported its capacity", 600, 5)
        yield made
    finally:
        print(dom0.run("tail -n 50 /var/lib/nova0/log/*.log /var/log/libvirt/libxl/libxl-driver.log", check=False))
        made.end()


@pytest.fixture(scope="module")
def api(lab):
    with lab.first.inside():
        yield RealCloud(lab)


@pytest.fixture(scope="module")
def pv(lab, api):
    return launch(lab, "tiny-xen", "pv", *SIZE)


@pytest.fixture(scope="module")
def vm(lab):
    return launch(lab, "tiny", "vm")


def launch(lab, image, name, *options):
    lab.do("launch", image, name, *options, "--no-wait")
    wait_until(lambda: lab.servers()[name]["status"] != "BUILD", f"{name} is built", 900, 5)
    assert lab.servers()[name]["status"] == "ACTIVE", lab.do("show", name)
    when_up(lab, name, "hostname", 1800)
    return lab.servers()[name]


def when_up(lab, server, script, timeout_s=600):
    def output():
        with contextlib.suppress(subprocess.TimeoutExpired):
            return lab.shell(server, script, check=False)

    return wait_until(output, lambda: lab.do("log", server)[-1500:], timeout_s, 10)


def wait_for_log(lab, server, text):
    wait_until(lambda: text in lab.nova0("lab1", "log", server, check=False), f"{server} logs {text}", 300, 5)


def create(api, kind, **values):
    return api.request("POST", f"/network/v2.0/{kind.replace('_', '-')}s", {kind: values}).json()[kind]


def port_of(api, server):
    return api.request("GET", f"/network/v2.0/ports?device_id={server['id']}").json()["ports"][0]


@pytest.mark.supports("xen", "lifecycle", "pause")
@pytest.mark.covers("S251")
def test_the_driver_passes_the_shared_contract(dom0):
    options = "--confcutdir tests/vm --basetemp /srv/contract"  # /tmp has less than the 1 GiB that a host must report.
    output = dom0.run(f"cd /srv/nova0 && /opt/nova0/bin/python -m pytest {options} tests/vm/xen_contract.py")
    print(output)
    assert "passed" in output and "skipped" not in output


@pytest.mark.supports("xen", "direct_kernel_boot", "console_log")
def test_tiny_boots_on_the_xen_host_with_metadata_and_reaches_a_qemu_guest(lab, pv, vm):
    assert (pv["host"], vm["host"]) == ("xen1", "lab1")
    assert lab.shell("pv", "hostname; cat /sys/hypervisor/guest_type").split() == ["pv", "PV"]
    wait_for_log(lab, "pv", "nova0-tiny data: metadata")
    assert "product_name=OpenStack Nova" in lab.shell("pv", "cat /proc/1/environ")
    lab.shell("pv", f"ping -c 1 -w 60 -s 4000 {vm['addresses'][0]}")


def test_the_api_refuses_what_xen_lacks_and_keeps_each_guest_on_its_hypervisor(lab, pv, vm):
    assert "the xen driver does not support live migration" in lab.refusal("lab1", "migrate", "pv")
    assert "the xen driver does not support cold migration" in lab.refusal("lab1", "migrate", "pv", "--cold")
    assert "the server's xen driver runs Xen PV guests" in lab.refusal("lab1", "rebuild", "pv", "tiny", "--yes")
    assert "xen1 does not run virtual machines" in lab.refusal("lab1", "migrate", "vm", "--cold")
    assert "lab1 does not run Xen PV guests" in lab.refusal("lab1", "launch", "tiny-xen", "misplaced", "--host", "lab1")


def test_security_groups_drop_packets_throughout_a_reboot_by_the_guest(lab, api, pv, vm):
    port, group = port_of(api, pv), create(api, "security_group", name="ssh")["id"]
    ssh = {"direction": "ingress", "protocol": "tcp", "port_range_min": 22, "port_range_max": 22}
    create(api, "security_group_rule", security_group_id=group, **ssh)
    address, path = pv["addresses"][0], f"/network/v2.0/ports/{port['id']}"
    echoes = "awk '/^Icmp: [0-9]/ { print $10 }' /proc/net/snmp"
    wait_until(lambda: lab.pings("vm", address), "the default group allows pings")
    assert api.request("PUT", path, {"port": {"security_groups": [group]}}).ok
    wait_until(lambda: not lab.pings("vm", address), "the new group drops pings", 120)

    lab.shell("vm", f"setsid ping -i 0.5 {address} >/dev/null 2>&1 &")
    lab.shell("pv", "touch /run/before; reboot", check=False)
    assert when_up(lab, "pv", f"[ ! -e /run/before ] && {echoes}") == "0"
    assert lab.servers()["pv"]["status"] == "ACTIVE"
    assert api.request("PUT", path, {"port": {"security_groups": port["security_groups"]}}).ok
    wait_until(lambda: lab.shell("pv", echoes) != "0", "the same pings arrive", 120, 2)
    lab.shell("vm", "killall ping")


def test_a_deleted_port_device_is_replaced(lab, api, dom0, pv):
    dom0.run(f"ip link delete {tap_name(port_of(api, pv)['id'])}")
    assert when_up(lab, "pv", "hostname") == "pv"


@pytest.mark.supports("xen", "attach_interface")
def test_an_interface_is_attached_and_detached(lab, api, pv):
    network = create(api, "network", name="second")["id"]
    create(api, "subnet", network_id=network, ip_version=4, cidr="10.66.0.0/24")
    asked = api.ask(pv["id"], "attach", "POST", "/os-interface", {"interfaceAttachment": {"net_id": network}})
    port = asked.body["interfaceAttachment"]
    lease = when_up(lab, "pv", "ip link set eth1 up && udhcpc -i eth1 -q -n -t 20 -s /bin/true 2>&1")
    assert port["fixed_ips"][0]["ip_address"] in lease
    assert api.ask(pv["id"], "detach", "DELETE", f"/os-interface/{port['port_id']}").status == 202
    api.wait_idle()
    assert lab.shell("pv", "ls /sys/class/net").split() == ["eth0", "lo"]


@pytest.mark.supports("xen", "volumes")
def test_a_stopped_guest_keeps_its_firewall_rules_and_a_volume_that_a_qemu_guest_can_read(lab, api, dom0, pv, vm):
    lab.do("volume", "create", "data", "1")
    lab.do("volume", "attach", "data", "pv")
    when_up(lab, "pv", "[ -b /dev/xvdb ] && echo from-xen | dd of=/dev/xvdb conv=fsync && echo written")
    lab.do("stop", "pv")
    assert tap_name(port_of(api, pv)["id"]) in dom0.run("! ip -br link | grep n0e && nft list ruleset bridge")
    lab.do("volume", "extend", "data", "2")
    lab.do("start", "pv")
    assert when_up(lab, "pv", "head -n 1 /dev/xvdb; cat /sys/block/xvdb/size").split() == ["from-xen", "4194304"]
    lab.do("volume", "detach", "data")
    assert lab.shell("pv", "ls /sys/block") == "xvda" and dom0.run("ls /run/nova0-xen") == ""
    lab.do("volume", "attach", "data", "vm")
    assert when_up(lab, "vm", "head -n 1 /dev/vdb") == "from-xen"


@pytest.mark.supports("xen", "snapshot", "server_snapshots", "rebuild")
def test_a_running_guest_is_snapshotted_and_copied_to_an_image(lab, pv):
    lab.shell("pv", "echo first >/root/data; sync")
    lab.do("snapshot", "create", "pv", "first")
    lab.shell("pv", "echo second >/root/data; sync")
    lab.do("snapshot", "pv", "second")
    lab.shell("pv", "poweroff", check=False)
    wait_until(lambda: lab.servers()["pv"]["status"] == "SHUTOFF", "pv is off", 300, 3)
    lab.do("snapshot", "restore", "pv", "first", "--yes")
    lab.do("start", "pv")
    assert when_up(lab, "pv", "cat /root/data") == "first"
    lab.do("snapshot", "rm", "pv", "first")
    lab.do("rebuild", "pv", "second", "--yes")
    assert when_up(lab, "pv", "cat /root/data") == "second"


@pytest.mark.supports("xen", "config_drive")
@pytest.mark.covers("S251")
def test_debian_boots_its_own_kernel_and_leaves_nothing_behind(lab, api, dom0, debian_build):
    if platform.freedesktop_os_release().get("VERSION_CODENAME") != "bookworm":
        pytest.skip("the image must be built on Debian 12, whose generic kernel is compressed with xz")
    image = json.loads(lab.do("image", "add", debian_build.get(), "--user", debian.USER, "--json"))
    change = json.dumps([{"op": "add", "path": "/hw_vm_mode", "value": "xen"}])
    headers = {"Content-Type": "application/openstack-images-v2.1-json-patch"}
    assert api.session.patch(f"{api.url}/image/v2/images/{image['id']}", change, headers=headers).ok
    inventory = (
        "xl list | cut -d' ' -f1; ls /var/log/xen/console /var/lib/nova0/instances; ls /sys/class/net | grep n0[tce]"
    )
    before = dom0.run(inventory, check=False)
    launch(lab, "debian", "deb", "--cpus", "1", "--memory", "768M", "--disk", "3G")
    facts = when_up(lab, "deb", "id -un; hostname; cat /sys/hypervisor/guest_type /run/cloud-init/cloud-id")
    assert facts.split() == ["debian", "deb", "PV", "configdrive"]
    wait_for_log(lab, "deb", "Cloud-init")
    lab.do("rm", "deb")
    assert dom0.run(inventory, check=False) == before
