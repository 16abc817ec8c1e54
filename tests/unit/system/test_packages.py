"""Installation hints name the package manager of the machine."""

import pytest

from nova0.drivers.findings import Look
from nova0.host.disk import overlay
from nova0.host.volumes.iscsi.driver import IscsiVolumeDriver
from nova0.host.volumes.rbd.driver import RbdVolumeDriver
from nova0.objects.errors import DriverError
from nova0.system import packages


@pytest.mark.quick
@pytest.mark.parametrize(
    ("release", "hint"),
    [
        ("ID=debian\n", "apt-get install --no-install-recommends dnsmasq-base"),
        ('ID=linuxmint\nID_LIKE="ubuntu debian"\n', "apt-get install --no-install-recommends dnsmasq-base"),
        ("ID=fedora\r\n", "dnf install dnsmasq"),
        ('ID="rocky"\nID_LIKE="rhel centos fedora"\n', "dnf install dnsmasq"),
        ("ID=arch\nVARIANT_ID=debian\n", "install your distribution's equivalent of the Debian package dnsmasq-base"),
    ],
)
def test_a_missing_program_is_reported_with_the_local_command(tmp_path, release, hint):
    (tmp_path / "etc").mkdir()
    (tmp_path / "etc/os-release").write_text(release)
    [finding] = Look(tmp_path, root=tmp_path, path="").programs({"dnsmasq": "dnsmasq-base"}, "networks")
    assert finding.remedy == hint


@pytest.mark.parametrize(
    ("release", "protocol", "hint"),
    [
        ("ID=ubuntu\nID_LIKE=debian\n", "iscsi", "apt-get install --no-install-recommends qemu-block-extra"),
        ("ID=fedora\n", "iscsi", "dnf install qemu-block-iscsi"),
        ("ID=fedora\n", "rbd", "dnf install qemu-block-rbd"),
        ('ID=rocky\nID_LIKE="rhel centos fedora"\n', "rbd", "dnf install qemu-kvm-block-rbd"),
        ('ID=rocky\nID_LIKE="rhel centos fedora"\n', "iscsi", "has no iSCSI driver"),
    ],
)
def test_each_storage_protocol_of_qemu_has_its_own_advice(tmp_path, release, protocol, hint):
    (tmp_path / "etc").mkdir()
    (tmp_path / "etc/os-release").write_text(release)
    driver = {"iscsi": IscsiVolumeDriver, "rbd": RbdVolumeDriver}[protocol]
    (tmp_path / "qemu-img").write_text("#!/bin/sh\necho Supported formats: raw\n")
    (tmp_path / "qemu-img").chmod(0o755)
    findings = driver.findings("", Look(tmp_path, root=tmp_path, path=str(tmp_path)))
    assert [hint in one.remedy for one in findings if one.found.startswith("QEMU")] == [True]


def test_a_missing_program_names_the_package_of_this_distribution(monkeypatch):
    monkeypatch.setattr(packages, "os_release", lambda root: {"ID": "fedora"})
    with pytest.raises(DriverError, match="was not found: install qemu-img"):
        overlay._run(["/nonexistent/qemu-img"], "creating a disk")
