"""nova0 works in an emulated Debian 13 machine with systemd, AppArmor, the distribution's libvirt and nested KVM."""

import subprocess
from pathlib import Path

import pytest

pytestmark = [pytest.mark.root, pytest.mark.long]
REPO = Path(__file__).parents[2]
FRESH = REPO / "scripts/fresh"


@pytest.fixture(scope="module")
def package(tiny_image, tmp_path_factory):
    output = tmp_path_factory.mktemp("package")
    words = ["--release", "13", "--tiny", tiny_image.manifest.parent, "--output", output]
    subprocess.run([REPO / "scripts/package", *words], check=True)
    return next(output.glob("*.deb"))


def install_options(package):
    """Return the options of `scripts/fresh` that copy the package, and the shell command that installs it."""
    install = "DEBIAN_FRONTEND=noninteractive apt-get install -qy --no-install-recommends"
    return ["--copy", package], f"apt-get update -q && {install} /srv/{package.name}"


@pytest.mark.parametrize("firewall", ["none", "ufw"])
def test_the_package_runs_a_cloud_that_survives_an_upgrade_and_a_reboot(package, firewall):
    copy, install = install_options(package)
    words = ["--vm", *copy, "--before", install + " ufw" * (firewall == "ufw")]
    assert subprocess.run([FRESH, *words, "tests/vm/debian13.sh", "package", firewall], check=False).returncode == 0


@pytest.mark.parametrize("firewall", ["none", "ufw"])
def test_the_demo_runs_a_cloud_that_survives_a_reboot(firewall):
    before = "scripts/demo --prepare" + " && apt-get install -qy ufw" * (firewall == "ufw")
    words = ["--vm", "--before", before, "tests/vm/debian13.sh", "demo", firewall]
    assert subprocess.run([FRESH, *words], check=False).returncode == 0


def test_containers_are_limited_and_isolated():
    build = "/opt/nova0/bin/nova0 image build {} --container --output /srv"
    before = (
        "apt-get update -q && DEBIAN_FRONTEND=noninteractive apt-get install -qy --no-install-recommends python3-venv "
        "lxc e2fsprogs mmdebstrap && systemctl mask libvirtd libvirt-guests lxc-net && python3 -m venv /opt/nova0 && "
        f"/opt/nova0/bin/pip install -q . && {build.format('tiny')} && {build.format('debian')}"
    )
    command = ["/opt/nova0/bin/python", "-m", "tests.vm.debian13_containers"]
    assert subprocess.run([FRESH, "--vm", "--before", before, *command], check=False).returncode == 0


@pytest.mark.supports("libvirt", "pci_passthrough")
def test_pci_devices_are_passed_through_and_never_given_to_two_servers():
    words = ["--vm", "--iommu", "--before", "scripts/demo --prepare"]
    command = ["/opt/nova0-demo/venv/bin/python", "-m", "tests.vm.debian13_pci"]
    assert subprocess.run([FRESH, *words, *command], check=False).returncode == 0
