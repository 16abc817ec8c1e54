"""Installation hints name the package manager of the machine."""

import pytest

from nova0.drivers.findings import Look

pytestmark = pytest.mark.quick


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
