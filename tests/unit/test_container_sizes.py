"""The unpacker measures the files of a container's image, and names those that a host has to change."""

import io
import os
import re
import struct
import subprocess
import tarfile

import pytest

from nova0.disk_image.unpacking import usage
from tests.foreign_images import ROOT, tar
from tests.saved_images import Layout, config
from tests.unit.test_unpacking import link
from tests.unit.test_unpacking import unpack as unpack

MIB = 1 << 20
DIRECTORY, DEVICE = {"type": tarfile.DIRTYPE}, {"type": tarfile.CHRTYPE, "devmajor": 1}


@pytest.fixture
def measure(unpack):
    def run(*layers):
        layout, layers = Layout(), [one if isinstance(one, bytes) else tar(one) for one in layers]
        archive = tar(layout.finish(layout.image(config(layers), layers)))
        return unpack(archive, measure_only=True)[0][0].contents

    return run


LAYERS = {  # Each case has its layers, and the MiB that remain.
    "deleted": ([{"a/x": bytes(MIB), "a/y": bytes(2 * MIB)}, {"a/.wh.x": b""}], 2),
    "deleted directory": ([{"a/b/x": bytes(MIB)}, {".wh.a": b""}], 0),
    "replaced": ([{"x": bytes(2 * MIB)}, {"/x": bytes(MIB)}], 1),
    "replaced directory": ([{"a/x": bytes(MIB)}, {"a": link("b")}], 0),
    "merged directory": ([{"a/x": bytes(MIB)}, {"a": DIRECTORY, "a/y": bytes(MIB)}], 2),
    "opaque": ([{"a/b/x": bytes(MIB)}, {"a/b/y": bytes(2 * MIB), "a/.wh..wh..opq": b""}], 2),
    "hard links": (
        [{"x": bytes(MIB), "y": link("x", tarfile.LNKTYPE), "z": link("x", tarfile.LNKTYPE)}, {".wh.x": b""}],
        1,
    ),
    "through a link": ([{"usr/lib/x": bytes(2 * MIB), "lib": link("usr/lib")}, {"lib/x": bytes(MIB)}], 1),
    "link loop": ([{"a": link("a"), "a/x": bytes(MIB)}], 1),
    "no padding": ([b"", tar({"x": bytes(MIB + 1)})[: 512 + MIB + 1]], 1),
}


@pytest.mark.parametrize("name", LAYERS)
def test_only_the_files_that_remain_are_counted(name, measure):
    contents = measure(*LAYERS[name][0])
    assert (contents.unpacked_bytes // MIB, contents.min_disk_gb, contents.warning) == (LAYERS[name][1], 1, "")


def test_the_warning_counts_what_a_host_changes(measure, unpack):
    acl = struct.pack("<IHHIHHI", 2, 1, 6, 0xFFFFFFFF, 2, 4, 70000).decode(errors="surrogateescape")
    files = ROOT | {
        "dev/null": DEVICE,
        "var/dev/random\n": DEVICE,
        "a": {"uid": 718322462},
        "b": {"gid": 65536},
        "c": {"uid": 65535, "pax_headers": {"SCHILY.acl.access": "user::rw-,user:kim:r--:100999,mask::r--"}},
        "d": {"pax_headers": {"SCHILY.xattr.system.posix_acl_access": acl}},
        "e": {"pax_headers": {"SCHILY.acl.access": "user::rw-\ngroup:65535:r--"}},
    }
    warning = measure(files, {"gone": {"uid": 70000}}, {".wh.gone": b""}).warning
    found = re.findall(r"\((\d) files?, such as (.*?)\)", warning)
    assert found == [("1", "/var/dev/random?"), ("2", "/a"), ("2", "/c")]
    for archive in (tar(files, "./"), tar(files, "rootfs/")):
        assert unpack(archive)[0][0].contents.warning == warning


def test_the_holes_of_a_sparse_file_need_no_space(unpack, tmp_path):
    for name in ("etc", "usr"):
        (tmp_path / name).mkdir()
    with open(tmp_path / "etc/lastlog", "wb") as file:
        os.pwrite(file.fileno(), b"x", 300 << 30)
    archive = subprocess.check_output(["tar", "-cS", "--format=posix", "etc", "usr"], cwd=tmp_path)
    assert unpack(archive)[0][0].contents.unpacked_bytes < MIB


@pytest.mark.parametrize("size_gb", [1, 2, 3, 7, 15, 16, 32, 64, 128])
def test_the_free_blocks_are_those_of_mke2fs(size_gb, tmp_path):
    make_disk(disk := tmp_path / "disk", size_gb)
    free = int(re.search(rb"Free blocks: +(\d+)", subprocess.check_output(["dumpe2fs", "-h", disk]))[1])
    assert 0 <= free - 4096 - usage.free_blocks(size_gb) < 16


def make_disk(path, size_gb):
    options = "lazy_itable_init=1,lazy_journal_init=1,nodiscard"
    subprocess.run(["mke2fs", "-q", "-t", "ext4", "-m", "0", "-E", options, path, f"{size_gb}G"], check=True)


class Zeroes(io.RawIOBase):
    def read(self, size):
        return bytes(size)


@pytest.mark.full
@pytest.mark.skipif(os.geteuid() != 0, reason="mounting needs root")
@pytest.mark.parametrize(("sizes", "excess"), [([0], 100), ([1, 9000, 70000], 100), ([MIB], 2)])
def test_the_largest_image_for_one_gib_fits_and_a_slightly_larger_one_does_not(sizes, excess, tmp_path):
    def member(number):
        one = tarfile.TarInfo(f"d{number % 7}/{'e' * (number % 3)}f/file-{number}")
        one.size = sizes[number % len(sizes)]
        return one

    def fits(count):
        make_disk(disk := tmp_path / "disk", 1)
        script = 'mount -o loop,noinit_itable "$0" "$1" && tar -xf - -C "$1" 2>/dev/null; s=$?; cat >/dev/null; exit $s'
        with (
            subprocess.Popen(
                ["unshare", "-m", "sh", "-c", script, disk, tmp_path / "mnt"], stdin=subprocess.PIPE
            ) as run,
            tarfile.open(fileobj=run.stdin, mode="w|", bufsize=65536) as archive,
        ):
            for number in range(count):
                archive.addfile(member(number), Zeroes())
        disk.unlink()
        return run.returncode == 0

    (tmp_path / "mnt").mkdir()
    total, count = usage.Usage(), -1
    while total.contents().min_disk_gb == 1:
        count += 1
        total.add_member(member(count).name, member(count), keeps_holes=True)
    assert fits(count) and not fits(count + excess)
