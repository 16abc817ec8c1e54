"""nova0 works in an emulated Debian 13 machine with systemd, AppArmor, the distribution's libvirt and nested KVM."""

import contextlib
import os
import subprocess
from pathlib import Path

import pytest

from tests import oci
from tests.vm.hosts import Switch, run

pytestmark = [pytest.mark.root, pytest.mark.long]
REPO = Path(__file__).parents[2]
FRESH = REPO / "scripts/fresh"
INSTALL = "DEBIAN_FRONTEND=noninteractive apt-get install -qy --no-install-recommends"
ROUTER, VM_ADDRESS = "10.77.0.1", "10.77.0.100"
VM_NETWORK = rf"[Match]\nName=en*\n[Network]\nAddress={VM_ADDRESS}/24\nGateway={ROUTER}\n"


@pytest.fixture(scope="module")
def package(tiny_image, tmp_path_factory):
    output = tmp_path_factory.mktemp("package")
    words = ["--release", "13", "--tiny", tiny_image.manifest.parent, "--output", output]
    subprocess.run([REPO / "scripts/package", *words], check=True)
    return next(output.glob("*.deb"))


def install_options(package):
    """Return the options of `scripts/fresh` that copy the package, and the shell command that installs it."""
    return ["--copy", package], f"apt-get update -q && {INSTALL} /srv/{package.name}"


def connect_options(switch):
    """Return the options of `scripts/fresh` that connect the machine to a switch, and the command that addresses it."""
    run("ip", "-n", switch.namespace, "tuntap", "add", "vm0", "mode", "tap")
    run("ip", "-n", switch.namespace, "link", "set", "vm0", "master", "br0", "up")
    return ["--netns", switch.namespace], f"printf '{VM_NETWORK}' > /etc/systemd/network/00-lab.network"


@pytest.fixture
def lan():
    """Provide a switch whose router serves DHCP and knows one name."""
    options = [
        "--keep-in-foreground", "--conf-file=/dev/null", "--pid-file=", "--leasefile-ro", "--no-resolv", "--no-hosts",
        "--dhcp-range=10.77.0.150,10.77.0.199", "--host-record=printer.lan.example,192.0.2.9", "--local=/example/",
    ]  # fmt: skip
    with (
        contextlib.closing(Switch(f"n0d13{os.getpid()}")) as switch,
        subprocess.Popen(["ip", "netns", "exec", switch.namespace, "dnsmasq", *options]) as router,
    ):
        yield switch
        router.terminate()


@pytest.mark.covers("S247")
def test_the_readme_launches_a_debian_guest_under_kvm_and_the_host_keeps_its_dns_on_the_lan(lan):
    connect, address = connect_options(lan)
    before = (  # systemd-resolved comes last, because it replaces the tree's resolv.conf.
        f"scripts/demo --prepare && {INSTALL} mmdebstrap e2fsprogs && nova0 image build debian --output /srv && "
        f"tests/vm/debian13_quiet.sh /srv/debian.qcow2 && {address} && {INSTALL} systemd-resolved"
    )
    words = ["--vm", "--slow-clock", *connect, "--before", before, "tests/vm/debian13_journey.sh", ROUTER]
    assert subprocess.run([FRESH, *words], check=False).returncode == 0


@pytest.mark.timeout(7200)
def test_instant_debian_servers_run_under_kvm_with_apparmor_enforcing():
    before = (
        f"scripts/demo --prepare && {INSTALL} mmdebstrap e2fsprogs && nova0 image build debian --output /srv && "
        "tests/vm/debian13_quiet.sh /srv/debian.qcow2"
    )
    words = ["--vm", "--slow-clock", "--before", before, "tests/vm/debian13_instant.sh"]
    assert subprocess.run([FRESH, *words], check=False).returncode == 0


@pytest.mark.parametrize("firewall", ["none", "ufw"])
def test_the_package_runs_a_cloud_that_survives_an_upgrade_and_a_reboot(package, firewall):
    copy, install = install_options(package)
    words = ["--vm", *copy, "--before", install + " ufw" * (firewall == "ufw")]
    assert subprocess.run([FRESH, *words, "tests/vm/debian13.sh", "package", firewall], check=False).returncode == 0


@pytest.mark.covers("S045", "S274")
@pytest.mark.parametrize("firewall", ["none", "ufw"])
def test_the_demo_runs_a_cloud_that_survives_a_reboot(firewall):
    before = "scripts/demo --prepare" + " && apt-get install -qy ufw" * (firewall == "ufw")
    words = ["--vm", "--before", before, "tests/vm/debian13.sh", "demo", firewall]
    assert subprocess.run([FRESH, *words], check=False).returncode == 0


def run_with_both_kinds_of_guest(script):
    before = (
        f"scripts/demo --prepare && {INSTALL} lxc e2fsprogs && systemctl mask lxc lxc-net && "
        "nova0 image build tiny --container --output /srv"
    )
    return subprocess.run([FRESH, "--vm", "--one-cpu", "--before", before, script], check=False).returncode


@pytest.mark.timeout(7200)
def test_a_container_and_a_machine_return_with_their_data_after_a_reboot_and_a_power_failure():
    assert run_with_both_kinds_of_guest("tests/vm/debian13_reboot.sh") == 0


@pytest.mark.timeout(7200)
def test_an_orderly_reboot_sends_no_alert_and_both_guests_are_measured():
    assert run_with_both_kinds_of_guest("tests/vm/debian13_alerts.sh") == 0


def test_containers_are_limited_and_isolated():
    build = "/opt/nova0/bin/nova0 image build {} --container --output /srv"
    before = (
        "apt-get update -q && DEBIAN_FRONTEND=noninteractive apt-get install -qy --no-install-recommends python3-venv "
        "lxc e2fsprogs mmdebstrap && systemctl mask libvirtd libvirt-guests lxc-net && python3 -m venv /opt/nova0 && "
        f"/opt/nova0/bin/pip install -q . && {build.format('tiny')} && {build.format('debian')}"
    )
    command = ["/opt/nova0/bin/python", "-m", "tests.vm.debian13_containers"]
    assert subprocess.run([FRESH, "--vm", "--before", before, *command], check=False).returncode == 0


@pytest.mark.timeout(7200)
def test_containers_lose_no_write_on_a_full_disk_or_a_full_thin_pool():
    packages = "python3-venv lxc e2fsprogs lvm2 thin-provisioning-tools qemu-utils"
    before = (
        f"apt-get update -q && {INSTALL} {packages} && python3 -m venv /opt/nova0 && "
        "systemctl mask libvirtd libvirt-guests lxc lxc-net && /opt/nova0/bin/pip install -qe '.[test]' && "
        "/opt/nova0/bin/python -m compileall -q nova0 && "
        "/opt/nova0/bin/nova0 image build tiny --container --output /srv"
    )
    command = ["/opt/nova0/bin/python", "-m", "pytest", "--timeout=1800", "tests/vm/debian13_full_disk.py"]
    assert subprocess.run([FRESH, "--vm", "--before", before, *command], check=False).returncode == 0


@pytest.mark.timeout(7200)
@pytest.mark.supports("lxc", "nesting", "host_devices")
def test_only_containers_with_the_shares_run_compose_and_open_tun_also_after_a_reboot():
    """Set NOVA0_TEST_TREE to a name to keep the prepared tree for the next run."""
    install = (
        f"apt-get update -q && {INSTALL} python3-venv lxc e2fsprogs mmdebstrap && python3 -m venv /opt/nova0 && "
        "systemctl mask libvirtd libvirt-guests lxc lxc-net && /opt/nova0/bin/pip install -q . && "
        "/opt/nova0/bin/nova0 image build tiny --container --output /srv && "
        "tests/vm/debian13_docker_image.sh /srv/docker.tar"
    )
    command = ["/opt/nova0/bin/python", "-m", "tests.vm.debian13_nesting"]
    before = f"[ -e /srv/docker.tar ] || {{ {install}; }} && {' '.join(command)}"
    tree = ["--in", name] if (name := os.environ.get("NOVA0_TEST_TREE")) else []
    words = ["--vm", *tree, "--before", before, *command]
    assert subprocess.run([FRESH, *words], check=False).returncode == 0


def test_containers_and_the_host_use_one_database_in_a_share():
    install = (
        f"apt-get update -q && {INSTALL} python3-venv lxc e2fsprogs bindfs inotify-tools && "
        "python3 -m venv /opt/nova0 && "
        "systemctl mask libvirtd libvirt-guests lxc lxc-net && /opt/nova0/bin/pip install -q . && "
        "/opt/nova0/bin/nova0 image build tiny --container --output /srv"
    )
    tree = ["--in", f"{name}-shares"] if (name := os.environ.get("NOVA0_TEST_TREE")) else []
    words = ["--vm", *tree, "--before", f"[ -e /srv/tiny.tar ] || {{ {install}; }}"]
    assert subprocess.run([FRESH, *words, "/opt/nova0/bin/python", "-m", "tests.vm.debian13_shares"]).returncode == 0


@pytest.mark.supports("libvirt", "pci_passthrough")
def test_pci_devices_are_passed_through_and_never_given_to_two_servers():
    words = ["--vm", "--iommu", "--before", "scripts/demo --prepare"]
    command = ["/opt/nova0-demo/venv/bin/python", "-m", "tests.vm.debian13_pci"]
    assert subprocess.run([FRESH, *words, *command], check=False).returncode == 0


@pytest.mark.supports("libvirt", "usb_passthrough")
@pytest.mark.supports("lxc", "usb_passthrough")
def test_a_home_lab_has_its_directories_and_usb_devices(tmp_path):
    oci.build(tmp_path / "oci")
    run("tar", "-C", str(tmp_path), "-cf", str(tmp_path / "oci.tar"), "oci/layout")
    packages = "lxc e2fsprogs bindfs virtiofsd skopeo umoci docker-registry linux-image-amd64"
    before = f"scripts/demo --prepare && {INSTALL} {packages} && tar -C /srv -xf /srv/oci.tar"
    words = [
        "--vm",
        "--usb",
        "--copy",
        tmp_path / "oci.tar",
        "--before",
        f"{before} && systemctl mask lxc-net docker-registry",
    ]
    assert subprocess.run([FRESH, *words, "tests/vm/debian13_home_lab.sh"], check=False).returncode == 0
