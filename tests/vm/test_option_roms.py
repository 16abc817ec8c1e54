"""The documented packages contain the option ROMs that QEMU needs, and `nova0 doctor` names a ROM that is missing."""

import platform
import re
import shutil
from pathlib import Path

import pytest

from nova0.drivers.findings import BLOCKS, Look
from nova0.host.virt.libvirt.checks import machine
from tests.vm.hosts import run

pytestmark = [pytest.mark.root, pytest.mark.skipif(not shutil.which("apt-cache"), reason="needs Debian's packages")]
REPO = Path(__file__).parents[2]
ROMS = ("efi-virtio.rom", "efi-e1000e.rom", "vgabios-stdvga.bin")


@pytest.mark.parametrize("emulator", ["qemu-system-x86", "qemu-system-arm"])
@pytest.mark.parametrize("source", ["docs/how-to/install.md", "scripts/prepare.sh", "scripts/package.d/build.py"])
def test_each_package_list_installs_the_roms_without_recommended_packages(source, emulator):
    """Each list names an architecture's emulator and its other packages in one run of words."""
    listed = re.search(rf"{emulator}(?:,? [a-z][a-z0-9-]+)*", (REPO / source).read_text())[0].replace(",", "").split()
    if not (owners := {line.partition(":")[0] for line in run("dpkg", "--search", *ROMS, check=False).splitlines()}):
        pytest.skip("needs the ROMs to be installed")
    installed = listed + re.findall(r"^ +Depends: (\S+)", run("apt-cache", "depends", emulator), re.MULTILINE)
    assert owners <= set(installed)


def test_doctor_names_a_missing_rom(tmp_path, monkeypatch):
    def findings():
        return [one for one in machine.check(Look(tmp_path, path=str(tmp_path))) if one.subject == "NIC ROM"]

    monkeypatch.setattr(machine.kvm_probe, "unusable", lambda: "not probed; emulating (in a test)")
    name = f"qemu-system-{platform.machine()}"
    (tmp_path / name).symlink_to(shutil.which(name))
    assert findings() == []

    rom = next(path for path in run("dpkg", "--listfiles", "ipxe-qemu").split() if path.endswith(ROMS[0]))
    hidden = f'mount -t tmpfs empty {Path(rom).parent} && exec {shutil.which(name)} "$@"'
    (tmp_path / name).unlink()
    (tmp_path / name).write_text(f"#!/bin/sh\nexec unshare --mount sh -c '{hidden}' sh \"$@\"\n")
    (tmp_path / name).chmod(0o755)
    [missing] = findings()
    assert missing.level == BLOCKS and ROMS[0] in missing.found and "ipxe-qemu" in missing.remedy
