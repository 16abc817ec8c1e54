"""An import reads the size and the start order of a container, and applies them to its server."""

import pytest

from nova0.cli.operations import importing
from nova0.disk_image.unpacking.containers import proxmox_hardware
from tests.foreign_images import ROOT, ova, tar
from tests.unit.cli.test_up import box as box  # a fixture
from tests.unit.cli.test_up import lab as lab  # a fixture

PCT_CONF = """rootfs: local-lvm:vm-101-disk-0,size=512M
mp0: local-lvm:vm-101-disk-1,mp=/srv/data,backup=1,size=1T
mp1: local-lvm:vm-101-disk-2,mp=/srv/photos,size=500G
startup: {}
[monday]
startup: order=9
"""
INDEX = b"""config:
  container:
    expanded_config: {limits.cpu: "2", limits.memory: 1GB, boot.autostart.priority: "9", boot.autostart.delay: "600"}
    expanded_devices: {root: {path: /, type: disk, size: 10GiB}}
"""


@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
@pytest.mark.parametrize(
    ("startup", "expected"), [("order=0,up=30,down=5", (0, 30)), ("2", (2, None)), ("up=x,order=-1", (None, None))]
)
def test_proxmox_settings(startup, expected, line_end):
    hardware = proxmox_hardware(PCT_CONF.format(startup).replace("\n", line_end).encode())
    assert (hardware.start_order, hardware.start_delay_s, hardware.exact_size) == (*expected, {"disk": 1025})


def test_incus_settings_apply_only_to_the_exact_size(tmp_path):
    (path := tmp_path / "export").write_bytes(
        tar({"backup/index.yaml": INDEX} | {f"backup/container/rootfs/{name}": ROOT[name] for name in ROOT})
    )
    found = importing.find(str(path), "")
    assert (found.vcpus, found.size_gb, found.exact_size) == (1, 1, {"vcpus": 2, "ram": 954, "disk": 10})
    assert found.metadata == {"nova0:start_order": "9990", "nova0:start_delay": "300"}
    assert found.notes == ["nova0:start_delay is reduced from 600 to its limit of 300"]


def test_the_chosen_size_is_named_and_can_be_exact(lab, tmp_path):
    (path := tmp_path / "shop.ova").write_bytes(ova("a.vmdk"))
    said = lab.run("import", str(path), "shop", code=2).stderr
    assert "m1.medium (2 vCPUs, 4 GiB memory, 40 GiB disk); --exact-size gives it 2 vCPUs, 3 GiB memory, 1 GiB" in said
    assert "cannot be combined" in lab.run("import", str(path), "shop", "--exact-size", "--flavor", "1", code=2).stderr
    lab.run("import", str(path), "shop", "--exact-size", "--yes")
    assert "2 vCPUs, 3 GiB memory, 1 GiB disk" in lab.run("show", "shop").stdout
