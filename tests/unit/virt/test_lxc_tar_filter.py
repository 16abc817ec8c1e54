"""The filter changes only what a container's user namespace cannot represent."""

import gzip
import io
import lzma
import os
import struct
import subprocess
import tarfile

import pytest

from nova0.host.virt.lxc import tar_filter
from nova0.host.virt.lxc.tar_filter import Filter
from nova0.system import programs

pytestmark = pytest.mark.quick
LONG = "d" * 120 + "/ü" + "f" * 130


def archive(*members, format=tarfile.PAX_FORMAT):
    with tarfile.open(fileobj=(buffer := io.BytesIO()), mode="w", format=format) as file:
        for attributes in members:
            member, data = tarfile.TarInfo(), attributes.pop("data", b"")
            for name, value in (attributes | {"size": len(data)}).items():
                setattr(member, name, value)
            file.addfile(member, io.BytesIO(data))
    return buffer.getvalue()


@pytest.fixture
def filtered(tmp_path):
    def run(data):
        (tmp_path / "in").write_bytes(data)
        with open(tmp_path / "in", "rb") as source, open(tmp_path / "out", "wb") as target:
            (cleaner := Filter()).copy(source, target.write)
        return tarfile.TarFile(fileobj=io.BytesIO((tmp_path / "out").read_bytes())), cleaner.notes()

    return run


@pytest.mark.parametrize("compress", [bytes, gzip.compress, lzma.compress])
@pytest.mark.parametrize("format", [tarfile.PAX_FORMAT, tarfile.GNU_FORMAT])
def test_devices_are_skipped_and_large_ids_become_nobody(filtered, format, compress):
    members = (
        {"name": "./dev/null", "type": tarfile.CHRTYPE, "devmajor": 1},
        {"name": f"./{LONG}/random", "type": tarfile.CHRTYPE, "devmajor": 1},
        {"name": "link", "type": tarfile.LNKTYPE, "linkname": f"./{LONG}/random"},
        {"name": LONG, "uid": 1234401104, "gid": 7, "mode": 0o6755, "data": b"x" * 513},
        {"name": "group", "uid": 65535, "gid": 197121, "mode": 0o6750},
        {"name": "last", "uid": 5, "data": b"kept"},
    )
    result, notes = filtered(compress(archive(*members, format=format)))
    assert [(one.name, one.uid, one.gid, one.mode) for one in result] == [
        (LONG, 65534, 7, 0o2755),
        ("group", 65535, 65534, 0o4750),
        ("last", 5, 0, 0o644),
    ]
    assert result.extractfile(LONG).read() == b"x" * 513 and result.extractfile("last").read() == b"kept"
    assert [note.partition("(")[2][:14] for note in notes] == ['2, such as "/d'] * 2


def test_the_whiteouts_of_a_nested_docker_are_kept(filtered):
    members = (
        {"name": "deleted", "type": tarfile.CHRTYPE},
        {"name": "too", "type": tarfile.LNKTYPE, "linkname": "deleted"},
    )
    result, notes = filtered(archive(*members))
    assert (result.getnames(), notes) == (["deleted", "too"], [])


def test_only_the_acl_entries_of_large_ids_are_dropped(filtered):
    def binary(*ids):
        entries = [struct.pack("<HHI", 1, 6, 2**32 - 1), *(struct.pack("<HHI", 2, 4, id) for id in ids)]
        return (struct.pack("<I", 2) + b"".join(entries)).decode(errors="surrogateescape")

    headers = {
        "SCHILY.acl.access": "user::rw-\nuser:100999:r--\nuser:33:r--\nmask::r--\n",
        "SCHILY.acl.default": "user::rwx,group:staff:r-x:70000,other::---",
        "SCHILY.xattr.system.posix_acl_access": binary(33, 100999),
        "SCHILY.xattr.user.note": "a" * 70,
    }
    result, [note] = filtered(archive({"name": "file", "pax_headers": headers}))
    assert "ACL" in note and result.getmember("file").pax_headers.items() >= {
        "SCHILY.acl.access": "user::rw-\nuser:33:r--\nmask::r--\n",
        "SCHILY.acl.default": "user::rwx,other::---",
        "SCHILY.xattr.system.posix_acl_access": binary(33),
        "SCHILY.xattr.user.note": "a" * 70,
    }.items()  # fmt: skip


@pytest.mark.parametrize(("root_id", "is_kept"), [(65535, True), (100000, False)])
def test_a_capability_is_dropped_only_if_its_root_has_a_large_id(filtered, root_id, is_kept):
    key, value = "SCHILY.xattr.security.capability", struct.pack("<6I", 0x03000001, 1 << 13, 0, 0, 0, root_id)
    result, notes = filtered(archive({"name": "ping", "pax_headers": {key: value.decode(errors="surrogateescape")}}))
    assert (key in result.getmember("ping").pax_headers, not notes) == (is_kept, is_kept)


@pytest.mark.parametrize("format", ["gnu", "posix"])
def test_a_sparse_file_stays_sparse(filtered, tmp_path, format):
    with open(tmp_path / "lastlog", "wb") as file:
        for number in range(40):
            file.seek(number << 28)
            file.write(b"%d" % number)
    command = ["tar", "-C", tmp_path, "-cS", f"--format={format}", "--owner=:1234401104", "lastlog", "in"]
    (tmp_path / "in").write_text("next")
    result, _ = filtered(subprocess.check_output(command))
    assert (tmp_path / "out").stat().st_size < 1 << 20 and result.extractfile("in").read() == b"next"
    (file := result.extractfile("lastlog")).seek(39 << 28)
    assert file.read() == b"39" and result.getmember("lastlog").uid == 65534


@pytest.mark.parametrize(
    ("damage", "error"),
    [
        (lambda data: data[:700], EOFError),
        (lambda data: b"x" + data[1:], ValueError),
        (lambda data: gzip.compress(data)[:-8] + bytes(8), gzip.BadGzipFile),
        (lambda data: archive({"name": "a", "pax_headers": {"comment": "x" * (17 << 20)}}), ValueError),
    ],
    ids=["truncated", "header", "checksum", "large header"],
)
def test_a_damaged_archive_is_an_error(filtered, damage, error):
    with pytest.raises(error):
        filtered(damage(archive({"name": "file", "data": b"x" * 2000})))


@pytest.mark.root
def test_the_program_reports_damage_before_tar_sees_the_end_of_its_input(tmp_path):
    """Only the first lines of both programs reach the user, and tar prints three about the early end."""
    os.mkfifo(fifo := tmp_path / "filtered")
    (cut := tmp_path / "cut.tar").write_bytes(archive({"name": "file", "data": b"x" * 2000})[:700])
    command = [*programs.python_module(tar_filter.__name__), "65534", fifo]
    with cut.open("rb") as source, (tmp_path / "errors").open("w+") as errors:
        with subprocess.Popen(command, stdin=source, stderr=errors) as process:
            fifo.read_bytes()
            reported = os.pread(errors.fileno(), 200, 0)
        assert (process.returncode, reported) == (1, b"the archive is damaged: it ends in the middle of a member\n")
