"""`nova0 import` refuses a file that is not a disk, although qemu-img calls every unknown format raw."""

import bz2
import gzip
import io
import lzma
import shutil
import tarfile
import zipfile

import pytest

from nova0.cli.failure import Failure
from nova0.cli.main import main
from nova0.cli.operations import importing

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


FILES = {
    "gzip": gzip.compress(DISK),
    "xz": lzma.compress(DISK),
    "bzip2": bz2.compress(DISK),
    "tar": as_tar(),
    "zip": as_zip(),
    "zstd": b"\x28\xb5\x2f\xfd".ljust(4096, b"\0"),
    "lzop": b"\x89LZO\0\r\n\x1a\n".ljust(4096, b"\0"),
    "vma": b"VMA\0\0\0\0\1".ljust(4096, b"\0"),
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
