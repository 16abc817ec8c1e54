"""Live migration from this machine's libvirt to Debian 13's libvirt 11, and between hosts of Debian 13.

The Debian 13 hosts have the .deb installed. Each runs in a tree of `scripts/fresh`, inside its network namespace, or in
the emulated machine of `scripts/fresh --vm`, where AppArmor confines the guests.
"""

import contextlib
import json
import os
import socket
import subprocess

import pytest

from tests.operations.cases import LIVE
from tests.operations.client import HOST
from tests.vm.hosts import Switch
from tests.vm.test_debian13 import FRESH, VM_ADDRESS, connect_options, install_options, package  # noqa: F401
from tests.vm.test_operations import RealCloud
from tests.vm.test_three_hosts import Lab
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.long]
TRIXIE = os.environ | {"NOVA0_FRESH_SUITE": "trixie", "NOVA0_FRESH_KEEP_CLOUD": "yes"}
FIRMWARE_PACKAGES = " ovmf swtpm swtpm-tools"
VM_PORT = 9000
# The machine powers off when this script ends, which a connection to VM_PORT triggers.
VM_SCRIPT = rf"""
mkdir -p /etc/nova0
printf '[DEFAULT]\nstart_timeout_s = 900\nwatchdog_s = 300\n[libvirt]\nvirt_type = qemu\n' > /etc/nova0/nova0.conf
echo "$0" | nova0 join - --daemon --host confined
python3 -c 'import socket; socket.create_server(("", {VM_PORT})).accept()'
grep -hv -e '^  ' -e 'loop was blocked' /var/lib/nova0/log/*.log | tail -n 40
dmesg | grep 'operation="profile_load".*name="libvirt-'
"""


@pytest.fixture
def switch():
    """Give each test its own switch, so that the host names start at lab1."""
    with contextlib.closing(Switch(f"n0lv{os.getpid()}")) as made:
        yield made


@pytest.fixture
def cloud(switch, capability_cache, tiny_image):
    lab = Lab(switch, capability_cache, tiny_image.manifest.parent, hosts=1)
    try:
        lab.start()
        with lab.first.inside():
            made = RealCloud(lab)
            key = (made.controller_dir / ".ssh/nova0_ed25519.pub").read_text()
            made.request("POST", "/v2.1/os-keypairs", {"keypair": {"name": "nova0", "public_key": key}})
        yield made
    finally:
        lab.end()


@contextlib.contextmanager
def tree_host(cloud, switch, package):  # noqa: F811
    """Join a host that runs in a Debian 13 tree with nova0's own libvirtd."""
    host = switch.host()
    copy, install = install_options(package)
    options = [f"NOVA0_MY_IP={host.address}", "NOVA0_LIBVIRT__VIRT_TYPE=qemu"]
    join = [FRESH, "--in", host.namespace, "env", *options, "nova0", "join", "-", "--host", host.name]
    try:
        words = [FRESH, "--in", host.namespace, *copy, "sh", "-c", install + FIRMWARE_PACKAGES]
        subprocess.run(words, env=TRIXIE, check=True)
        words = ["ip", "netns", "exec", host.namespace, *join]
        with subprocess.Popen(words, env=TRIXIE, stdin=subprocess.PIPE, text=True) as process:
            try:
                process.stdin.write(cloud.nova0("token").split()[-1] + "\n")
                process.stdin.close()
                yield
            finally:
                host.close()
    finally:
        subprocess.run([FRESH, "--forget", host.namespace], check=True)


@contextlib.contextmanager
def confined_host(cloud, switch, package):  # noqa: F811
    """Join a host with systemd, the system's libvirtd and AppArmor. Its end fails after any AppArmor denial."""
    connect, address = connect_options(switch)
    copy, install = install_options(package)
    before = f"{install}{FIRMWARE_PACKAGES} && {address}"
    words = [FRESH, "--vm", *connect, *copy, "--before", before]
    with subprocess.Popen([*words, "sh", "-ec", VM_SCRIPT, cloud.nova0("token").split()[-1]]) as machine:

        def has_stopped():
            with contextlib.suppress(OSError), cloud.lab.first.inside():
                socket.create_connection((VM_ADDRESS, VM_PORT), timeout=5).close()
            return machine.poll() is not None

        try:
            yield
        finally:
            wait_until(has_stopped, "the machine to power off", timeout_s=1200, interval_s=2)
    assert machine.returncode == 0


def wait_for_hosts(cloud, count):
    """Return the major version of QEMU on each host, once that many hosts have joined."""

    def versions():
        hypervisors = cloud.request("GET", "/v2.1/os-hypervisors/detail").json()["hypervisors"]
        return {one["hypervisor_hostname"]: one["hypervisor_version"] // 1_000_000 for one in hypervisors}

    wait_until(lambda: len(versions()) == count, versions, timeout_s=1200, interval_s=2)
    return versions()


def boot_and_write(cloud, host):
    server = cloud.boot(name="one", key_name="nova0", host=host)
    cloud.ssh("echo in-memory > /dev/shm/data; echo on-disk > /root/data; sync")
    return server


def migrate(cloud, server, target):
    assert cloud.do(server, "os-migrateLive", LIVE | {"host": target})[HOST] == target


def assert_data_is_kept(cloud):
    read = "echo 3 > /proc/sys/vm/drop_caches; cat /dev/shm/data /root/data"
    assert cloud.ssh(read).split() == ["in-memory", "on-disk"]


def test_a_guest_migrates_to_libvirt_11_and_on_to_a_second_host_of_that_version(cloud, switch, package):  # noqa: F811
    with tree_host(cloud, switch, package), tree_host(cloud, switch, package), cloud.lab.first.inside():
        versions = wait_for_hosts(cloud, 3)
        assert versions["lab2"] == versions["lab3"] == 10, "Debian 13 has QEMU 10"
        server = boot_and_write(cloud, "lab1")
        for target in ("lab2", "lab3"):
            migrate(cloud, server, target)
            assert_data_is_kept(cloud)
        cloud.do(server, "forceDelete")


def test_a_uefi_guest_with_a_tpm_migrates_through_a_host_with_apparmor(cloud, switch, package):  # noqa: F811
    with confined_host(cloud, switch, package), tree_host(cloud, switch, package), cloud.lab.first.inside():
        properties = {"hw_firmware_type": "uefi", "hw_tpm_version": "2.0"}
        patch = json.dumps([{"op": "add", "path": f"/{name}", "value": value} for name, value in properties.items()])
        headers = {"Content-Type": "application/openstack-images-v2.1-json-patch"}
        assert cloud.session.patch(f"{cloud.url}/image/v2/images/{cloud.image}", data=patch, headers=headers).ok
        flavor = {"id": "uefi", "name": "uefi", "vcpus": 1, "ram": 320, "disk": 1}
        assert cloud.request("POST", "/v2.1/flavors", {"flavor": flavor}).ok
        cloud.flavors = ("uefi",)
        wait_for_hosts(cloud, 3)
        server = boot_and_write(cloud, "lab2")
        migrate(cloud, server, "confined")
        migrate(cloud, server, "lab2")
        assert_data_is_kept(cloud)
        cloud.do(server, "forceDelete")
        cloud.do(cloud.boot(host="confined"), "forceDelete")  # Only a first start creates the TPM's state.
