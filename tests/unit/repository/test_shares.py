"""Shares are saved incrementally and restored exactly, on a real file system, without following links."""

import os
import random
import socket
import stat
import struct
import subprocess
from types import SimpleNamespace
from uuid import uuid4

import msgspec
import pytest
from nova0.agents.share_files import ShareFilesAgent

from nova0.host.operations import share_files
from nova0.host.shares import restoring, saving
from nova0.mesh.codec import codecs_of
from nova0.objects.backup_files import FileError, FileRequest, path_of, text_of
from nova0.objects.errors import DriverError
from nova0.objects.share import Share
from nova0.objects.share_files import Entry, Part, SharedDirectory, User
from nova0.processes.backups import share_restoring, share_saving
from nova0.processes.backups.client import Client
from nova0.processes.backups.files.browser import Browser
from nova0.repository.directory import Directory
from nova0.repository.manifest import Blob, Manifest
from nova0.repository.repository import BLOCK_BYTES, Damaged, Repository, block_name
from nova0.system.failure import Failure

pytestmark = pytest.mark.root
ACL = struct.pack("<I", 2) + b"".join(
    struct.pack("<HHi", *one) for one in ((1, 6, -1), (2, 4, 1234), (4, 4, -1), (16, 4, -1), (32, 0, -1))
)


class Host:
    """Answers the client's calls as the controller and a host do, with their codecs. `hook` runs before each call."""

    def __init__(self):
        self.guests, self.hook = SimpleNamespace(host="lab1", driver=SimpleNamespace(state_dir=None)), lambda *_: None

    def ask(self, name, _timeout_s, **arguments):
        method = name.partition(".")[2]
        typed = codecs_of(ShareFilesAgent)[method].unpack_arguments(msgspec.msgpack.encode(arguments))
        self.hook(method, typed)
        function = getattr(share_files, "list_files" if method == "entries" else method)
        return msgspec.msgpack.decode(msgspec.msgpack.encode(function(self.guests, **typed)))


@pytest.fixture
def lab(tmp_path, monkeypatch):
    def share(name):
        return Share(id=id, name="data", host="lab1", kind="directory", source=str(tmp_path / name))

    def save():
        wanted = SharedDirectory(share=share("data"), project_id="p", is_backed_up=True, users=[])
        made.saver = share_saving.ShareSaver(client, made.repository, wanted, tmp_path / "cache", lambda _: None)
        with made.repository.locked():
            made.saved = made.saver.save(made.saved)
        return made.saver.read_bytes

    def restore(name="restored", replace=False):
        made.notes = share_restoring.restore(client, made.repository, made.saved, share(name), lambda _: None, replace)
        return tmp_path / name

    monkeypatch.setattr(share_files.sources, "resolve", lambda share, *_, **__: share.source)
    monkeypatch.setattr(saving, "SETTLE_NS", 0)
    (tmp_path / "data").mkdir()
    id, client = str(uuid4()), Client(host := Host())
    made = SimpleNamespace(path=tmp_path / "data", host=host, save=save, restore=restore, saved=None, id=id)
    made.repository = Repository.create(tmp_path / "backups", "cluster")
    return made


def described(top):
    found = {}
    for path in (top, *top.rglob("*")):
        status = path.lstat()
        content = os.readlink(path) if path.is_symlink() else path.is_file() and (path.read_bytes(), status.st_nlink)
        attributes = {
            name: os.getxattr(path, name, follow_symlinks=False) for name in os.listxattr(path, follow_symlinks=False)
        }
        found[path.relative_to(top)] = (
            status.st_mode,
            status.st_uid,
            status.st_gid,
            status.st_mtime_ns,
            content,
            attributes,
        )
    return found


def test_a_share_returns_with_its_owners_attributes_links_and_odd_names(lab):
    rng, top = random.Random(0), lab.path
    (top / "a/b/empty").mkdir(parents=True)
    for number in range(2100):
        (top / f"a/{number}").write_bytes(rng.randbytes(number % 300))
    for name in (b"line\nbreak", b"\xff\xfe", b"a.txt", b"a b", b"-"):
        (top / os.fsdecode(name)).write_bytes(name)
    (large := top / "a/b/large").write_bytes(rng.randbytes(2 * BLOCK_BYTES + 7))
    with (top / "sparse").open("wb") as file:
        file.seek(20 << 20)
        file.write(b"middle")
        file.truncate(50 << 20)
    os.link(large, top / "second name")
    (top / "link").symlink_to("/etc/shadow")
    for path in (large, top / "link", top / "a", top):
        os.chown(path, 1000, 33, follow_symlinks=False)
    os.setxattr(large, "system.posix_acl_access", ACL)
    os.setxattr(top / "a", "system.posix_acl_default", ACL)
    os.setxattr(large, "user.note", b"\0\1")
    (top / "a").chmod(0o2775)
    assert lab.save() < 13 << 20 and not lab.saver.notes() and not lab.saver.failure()
    assert described(restored := lab.restore()) == described(top) and lab.notes == []
    assert (restored / "sparse").stat().st_blocks * 512 <= 2 * BLOCK_BYTES


def test_later_backups_read_only_changes_download_nothing_and_drop_dead_blocks(lab, monkeypatch):
    rng = random.Random(0)
    for number in range(40):
        (lab.path / str(number)).write_bytes(rng.randbytes(500_000))
    assert lab.save() == 20_000_000
    with monkeypatch.context() as patch:
        patch.setattr(Directory, "read", None)
        assert lab.save() == 0
        (lab.path / "7").write_bytes(b"changed")
        assert lab.save() == 7
    for number in range(40):
        (lab.path / str(number)).unlink() if number % 8 else None
    lab.save()
    lab.save()
    assert len(lab.saved.data.blocks) == 1 and described(lab.restore()) == described(lab.path)
    (lab.repository.path / block_name(lab.saved.data.blocks[0])).unlink()
    assert lab.save() == 2_500_000 and described(lab.restore("again")) == described(lab.path)


def test_nothing_privileged_is_restored_and_the_result_says_so(lab):
    os.mknod(lab.path / "disk", stat.S_IFBLK | 0o666, os.makedev(254, 0))
    os.mkfifo(lab.path / "fifo")
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(f"/proc/self/fd/{os.open(lab.path, os.O_PATH)}/socket")
    (program := lab.path / "program").write_text("#!/bin/sh")
    os.setxattr(program, "security.capability", struct.pack("<5I", 0x02000001, 1 << 7, 0, 0, 0))
    program.chmod(0o6755)
    lab.save()
    assert lab.saver.notes() == ["'/disk' is left out, because it is a device, a socket or a FIFO, like 2 other files"]
    [restored] = lab.restore().iterdir()
    assert (restored.stat().st_mode & 0o7777, os.listxattr(restored)) == (0o755, [])
    assert lab.notes == ["1 file lost the setuid or setgid bit"]


def test_links_that_a_guest_plants_during_a_backup_or_a_restore_are_not_followed(lab, tmp_path):
    def swap(path):
        path.rename(tmp_path / f"moved-{path.name}")
        path.symlink_to(outside)

    (outside := tmp_path / "outside").mkdir()
    (outside / "file").write_text("secret")
    for name in ("one", "two"):
        (lab.path / name).mkdir()
        (lab.path / name / "file").write_bytes(b"x" * (3 << 20))
    lab.host.hook = lambda method, _: (
        method == "read" and not (lab.path / "one").is_symlink() and swap(lab.path / "one")
    )
    assert lab.save() == 3 << 20
    incoming = tmp_path / "restored" / restoring.INCOMING.decode() / "two"
    lab.host.hook = lambda method, _: method == "write" and incoming.is_dir() and swap(incoming)
    with pytest.raises(DriverError):
        lab.restore()
    assert [(one.name, one.read_text()) for one in outside.iterdir()] == [("file", "secret")]
    assert not list((tmp_path / "restored").iterdir())


@pytest.mark.parametrize("path", [b"../x", b"/etc/x", b"a//b", b"a/./b", b"a\0"])
def test_a_path_that_leaves_the_share_is_refused_where_it_enters(path):
    for entry in ([path, "file"], [b"name", "hardlink", 0, 0, 0, 0, 0, 0, 0, path]):
        with pytest.raises(msgspec.ValidationError):
            msgspec.msgpack.decode(msgspec.msgpack.encode([entry]), type=Part)
    assert Entry(b"a/b", "symlink", target=path).target == path


def test_a_file_that_changes_while_it_is_read_is_named_and_one_that_is_replaced_is_read_again(lab):
    def change(method, arguments):
        if method == "read" and arguments["start"] and changes:
            changes.pop()()

    def replace():
        (lab.path / "new").write_bytes(b"n" * (5 << 20))
        (lab.path / "new").rename(file)

    (file := lab.path / "database").write_bytes(b"o" * (3 << 20))
    lab.host.hook, changes = change, [replace]
    lab.save()
    assert not lab.saver.notes() and (lab.restore() / "database").read_bytes() == b"n" * (5 << 20)
    os.utime(file, ns=(1, 1))
    changes.append(lambda: os.truncate(file, 3 << 20))
    lab.save()
    assert "'/database' changed while it was read" in lab.saver.notes()[0] and lab.save() == 3 << 20


def test_a_failed_restore_leaves_the_old_files_and_a_replacement_keeps_them_aside(lab):
    (lab.path / "file").write_bytes(b"saved" * 1000)
    lab.save()
    (lab.path / "file").write_text("newer")
    with pytest.raises(DriverError, match="files have appeared"):
        lab.restore("data")
    good = (block := lab.repository.path / block_name(lab.saved.data.blocks[0])).read_bytes()
    block.write_bytes(b"flipped")
    with pytest.raises(Damaged):
        lab.restore("data", replace=True)
    assert [(one.name, one.read_text()) for one in lab.path.iterdir()] == [("file", "newer")]
    block.write_bytes(good)
    lab.restore("data", replace=True)
    [aside] = lab.path.glob(".nova0-replaced-*")
    assert (aside / "file").read_text() == "newer" and aside.name in lab.notes[0] and lab.save() == 5000


def test_a_share_whose_file_system_is_no_longer_mounted_is_not_saved_as_empty(lab):
    subprocess.run(["mount", "-t", "tmpfs", "nas", lab.path], check=True)
    try:
        (lab.path / "file").write_text("data")
        lab.save()
    finally:
        subprocess.run(["umount", lab.path], check=True)
    with pytest.raises(Failure, match="no longer mounted"):
        lab.save()


def test_the_files_of_a_saved_share_are_listed_and_fetched(lab, tmp_path):
    (lab.path / "photos").mkdir()
    (lab.path / os.fsdecode(b"photos/caf\xe9")).write_text("picture")
    (lab.path / "shortcut").symlink_to("../../photos")
    lab.save()
    with Browser(
        lab.repository, Manifest(made_at=0, controller=Blob(0, {}), shares={lab.id: lab.saved}), lab.id
    ) as files:
        [file] = files.ask(FileRequest(action="list", path="/shortcut/"))[0].files
        assert b"".join(files.ask(FileRequest(action="fetch", path=f"photos/{file.name}"))[1]) == b"picture"
        archive = b"".join(files.ask(FileRequest(action="fetch", path="/"))[1])
        with pytest.raises(FileError, match="has no file /etc/passwd"):
            files.ask(FileRequest(action="fetch", path="../../etc/passwd"))
    (tmp_path / "out").mkdir()
    subprocess.run(["tar", "-x", "-C", tmp_path / "out"], input=archive, check=True)
    assert described(tmp_path / "out").keys() == described(lab.path).keys()


def test_each_result_names_the_writable_shares_that_it_omits_by_server():
    def directory(name, is_backed_up, *users):
        share = Share(id=str(uuid4()), name=name, host="lab1", kind="directory", source="/srv")
        return SharedDirectory(share=share, project_id="p", is_backed_up=is_backed_up, users=list(users))

    app, tv = User("app", writes=True, runs=True), User("tv", writes=False, runs=True)
    [line] = share_saving.omissions(
        [directory("a", False, app, tv), directory("b", True, app), directory("c", False, app)]
    )
    assert "server app writes to share a, c" in line


@pytest.mark.parametrize("top", [".", "nas/nova0"])
def test_a_repository_of_this_cloud_inside_a_share_is_left_out(lab, top):
    (lab.path / "nas").mkdir() if top != "." else None
    for place, cluster in ((top, "cluster"), ("foreign", "another")):
        Repository.create(lab.path / place, cluster).write_blob(b"data")
    (lab.path / "blocks.txt").write_text("kept")
    (lab.path / "foreign/blocks/repository.json").write_bytes(b"\xff")
    lab.save()
    restored, [warning] = lab.restore(), lab.saver.warnings()
    assert "left out" in warning and not {"blocks", "repository.json"} & set(os.listdir(restored / top))
    assert (restored / "blocks.txt").exists() and len(os.listdir(restored / "foreign/blocks")) == 2


@pytest.mark.parametrize("name", [b"caf\xe9", rb"caf\xe9", rb"a\x5cxe9", rb"a\x2db", b"\\\xe9"])
def test_every_listed_name_leads_back_to_its_file(name):
    assert path_of(text_of(name)) == name
