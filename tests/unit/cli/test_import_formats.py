"""`nova0 import` unpacks or refuses a file that is not a disk, although qemu-img calls every unknown format raw."""

import bz2
import gzip
import io
import lzma
import shutil
import subprocess
import tarfile
import zipfile

import pytest

from nova0.cli.failure import Failure
from nova0.cli.main import main
from nova0.cli.operations import importing
from tests.foreign_images import ROOT, disk, ova, piped, tar
from tests.unit.cli.test_up import box as box  # a fixture
from tests.unit.cli.test_up import lab as lab  # a fixture

pytestmark = pytest.mark.skipif(not shutil.which("qemu-img"), reason="needs qemu-img")
DISK = bytes(510) + b"\x55\xaa" + bytes(3584)


def as_tar():
    with tarfile.open(fileobj=(buffer := io.BytesIO()), mode="w") as archive:
        member = tarfile.TarInfo("disk.raw")
        member.size = len(DISK)
        archive.addfile(member, io.BytesIO(DISK))
    return buffer.getvalue()


def as_zip():
    with zipfile.ZipFile(buffer := io.BytesIO(), "w") as archive:
        archive.writestr("disk.raw", DISK)
    return buffer.getvalue()


PACKED = {
    "gzip": gzip.compress(DISK),
    "xz": lzma.compress(DISK),
    "bzip2": bz2.compress(DISK),
    "tar": as_tar(),
    "zip": as_zip(),
}
FILES = {
    "zstd": b"\x28\xb5\x2f\xfd".ljust(4096, b"\0"),
    "lzop": b"\x89LZO\0\r\n\x1a\n".ljust(4096, b"\0"),
    "vma": b"VMA\0\0\0\0\1".ljust(4096, b"\0"),
    "empty": b"",
    "text": b'<?xml version="1.0"?><Envelope/>\n',
}


@pytest.mark.parametrize("more", [[], ["--volume"]], ids=["server", "volume"])
@pytest.mark.parametrize("name", FILES)
def test_a_file_that_is_not_a_disk_is_refused_by_the_name_of_its_format(name, more, tmp_path, capsys, monkeypatch):
    monkeypatch.setattr("nova0.cli.cloud.cloud.Cloud.of", lambda args: pytest.fail("the file was accepted"))
    (path := tmp_path / "source.img").write_bytes(FILES[name])
    assert main(["import", str(path), "wiki", "--yes", *more]) == 1
    assert name in capsys.readouterr().err.partition("source.img is ")[2]


def test_a_raw_disk_is_accepted_and_a_squashfs_only_as_a_volume(tmp_path):
    (path := tmp_path / "source.img").write_bytes(DISK)
    assert importing.find(str(path), "").disk_format == "raw"
    path.write_bytes(b"hsqs".ljust(4096, b"\0"))
    assert importing.find(str(path), "", must_boot=False).disk_format == "raw"
    with pytest.raises(Failure, match="SquashFS"):
        importing.find(str(path), "")


@pytest.mark.parametrize("must_boot", [True, False], ids=["server", "volume"])
@pytest.mark.parametrize("name", PACKED)
def test_the_disk_inside_a_packed_file_is_imported(name, must_boot, tmp_path):
    (path := tmp_path / "source.img").write_bytes(PACKED[name])
    (tmp_path / "expected").write_bytes(DISK)
    with importing.copied(importing.find(str(path), "", must_boot=must_boot)) as copy:
        subprocess.run(["qemu-img", "compare", "-f", "qcow2", copy, tmp_path / "expected"], check=True)


def test_exports_of_other_hypervisors_become_servers_and_volumes(lab, tmp_path):
    def given(data):
        (tmp_path / "export").write_bytes(data)
        return "import", str(tmp_path / "export")

    machine = given(ova("a.vmdk", "b.vmdk"))
    assert "m1.medium" in lab.run(*machine, "shop", code=2).stderr
    assert "KEY=VALUE" in lab.run(*machine, "shop", "--property", "uefi", code=2).stderr
    assert len(lab.json(*machine, "shop", "--yes", "--property", "hw_disk_bus=virtio")["volume_ids"]) == 1
    assert lab.json(*given(disk("vhdx")), "data", "--volume", "--yes")["size"] == 1
    config = {"etc/vzdump/pct.conf": b"cores: 2\nmemory: 1024\nrootfs: local:vm-7-disk-0,size=8G\n"}
    container = given(piped("zstd", tar(config | ROOT, "./")))
    assert "without --volume" in lab.run(*container, "ct", "--volume", code=1).stderr
    assert "(8 GiB) into the cloud, and boot it as ct (m1.medium)" in lab.run(*container, "ct", code=2).stderr
    assert "does not run containers" in lab.run(*container, "ct", "--yes", code=1).stderr
    images = {one["name"]: one for one in lab.json("image", "list")}
    shop = [images["shop"][name] for name in ("hw_firmware_type", "hw_vif_model", "hw_disk_bus")]
    assert (shop, images["ct"]["disk_format"]) == (["uefi", "vmxnet3", "virtio"], "root-tar")


def test_a_snapshot_is_named_as_one_before_its_deletion_is_suggested(lab, tmp_path):
    lab.run("launch", "tiny", "web")
    lab.run("snapshot", "web", "monday")
    (path := tmp_path / "monday.raw").write_bytes(DISK)
    assert "snapshot of server web" in lab.run("image", "add", str(path), code=1).stderr.partition("image rm")[0]
    assert "image rm" not in lab.run("image", "add", str(path), "--name", "tiny", code=1).stderr
    [row] = [line for line in lab.run("image", "list").stdout.splitlines() if line.startswith("monday")]
    assert row.split()[-5:] == ["vm", "snapshot", "of", "server", "web"]


@pytest.mark.parametrize("line_end", ["\n", "\r\n"])
def test_storage_that_an_export_lacks_is_named_before_the_question(lab, tmp_path, line_end):
    def warnings(files):
        (tmp_path / "export").write_bytes(tar(files, "./"))
        lines = lab.run("import", str(tmp_path / "export"), "ct", code=2).stderr.splitlines()
        assert "into the cloud" in lines[-1]
        return [line.partition("warning: ")[2].partition(", so")[0] for line in lines[:-1] if "warning: " in line]

    config = [
        "rootfs: local-lvm:vm-101-disk-0,size=1G",
        "mp0: local-lvm:vm-101-disk-1,mp=/srv/photos,size=200G",
        "mp1: local-lvm:vm-101-disk-2,mp=/data,size=100G,backup=1",
        "mp2: /tank/media,mp=/media\x1b,backup=1",
        "unused0: local-lvm:vm-101-disk-3",
        "[monday]",
        "mp3: local-lvm:vm-101-disk-4,mp=/old",
    ]
    assert warnings(ROOT | {"etc/vzdump/pct.conf": line_end.join(config).encode()}) == [
        "the files of /srv/photos (local-lvm:vm-101-disk-1) are not in the export and are not copied",
        "the files of /data (local-lvm:vm-101-disk-2) move to the root disk",
        "the files of /media? (/tank/media) are not in the export and are not copied",
        "the unused volume local-lvm:vm-101-disk-3 is not copied",
    ]
    many = "".join(f"mp{number}: /{'ü' * 900},mp=/a{line_end}" for number in range(256)).encode()
    assert warnings(ROOT | {"etc/vzdump/pct.conf": many})[31:] == [
        "the configuration names 225 more mount points or devices"
    ]
    devices = "root: {path: /, pool: default, type: disk}, data: {path: /data, pool: default, source: vol, type: disk}"
    index = f"name: ct{line_end}config:{line_end}  container:{line_end}    expanded_devices: {{{devices}}}".encode()
    incus = {f"backup/container/rootfs/{name}": data for name, data in ROOT.items()} | {"backup/index.yaml": index}
    assert warnings(incus) == ["the files of /data (vol) are not in the export and are not copied"]
