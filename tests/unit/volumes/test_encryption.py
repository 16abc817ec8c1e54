"""Encrypted volumes with real bytes: a pool has only ciphertext, and its host has no say in how that is made."""

from __future__ import annotations

import hashlib
import resource
import secrets
import shutil
import struct
import subprocess

import pytest
from msgspec.structs import replace

from nova0.host.volumes.encryption import luks, luks2
from nova0.objects.errors import ImageUnusable, VolumeError
from nova0.objects.volume import LUKS_HEADER_BYTES, Source, Volume, VolumeKey
from tests import ceph
from tests.unit.volumes.searching import places_of, spellings
from tests.unit.volumes.storage_lab import GIB, an_export, does, new_id, qemu_io

pytestmark = pytest.mark.once


@pytest.fixture
def key():
    return VolumeKey(secret=secrets.token_bytes(32))


def encrypted(lab, **content):
    volume = Volume(id=new_id(), generation=1, backend="pool", size_gb=1, encrypted=True)
    lab.api.create(volume, **content)
    return volume


def unlocked(lab, volume, key, host="store", read_only=False):
    if host not in lab.machines:
        lab.host(host)
    [connection] = lab.export(volume, an_export(host, read_only))
    return lab.connect(replace(connection, key=key))


def write_marker(socket, scratch):
    marker = secrets.token_bytes(32)
    (scratch / "marker").write_bytes(marker * 128)
    does(socket, f"write -s {scratch / 'marker'} 0 4k")
    return marker


def start_of(socket):
    dump = qemu_io(socket, "read -v 0 32", read_only=True).stdout.splitlines()[:2]
    return bytes.fromhex("".join(line[10:59] for line in dump))


def test_the_header_of_a_key_never_changes_and_other_programs_open_it(tmp_path):
    key, file = VolumeKey(secret=bytes(range(32))), tmp_path / "volume"
    assert hashlib.sha256(luks.header(key)).hexdigest()[:32] == "175bb17cc913f90b2dd2f838d2da5606"
    assert "0" not in repr(key)
    file.write_bytes(luks.header(key).ljust(2 * LUKS_HEADER_BYTES, b"\0"))
    if shutil.which("cryptsetup"):
        command = ["cryptsetup", "open", "--test-passphrase", "--disable-locks", "--key-file=-", file]
        subprocess.run(command, input=luks.passphrase(key), text=True, check=True)


def test_neither_what_is_written_nor_the_key_is_on_any_disk_or_in_any_command_line(lab, key, tmp_path, caplog):
    caplog.set_level("DEBUG")
    volume = encrypted(lab, key=key)
    socket = unlocked(lab, volume, key, "lab1")
    marker = write_marker(socket, tmp_path)
    assert "1 GiB" in qemu_io(socket, "length").stdout
    lab.kill_daemons()
    assert start_of(socket) == marker
    [connector] = lab.daemons("endpoint=client")
    limits = subprocess.run(["grep", "core", f"/proc/{connector}/limits"], capture_output=True, text=True).stdout
    assert int(limits.split()[4]) == min(1, resource.getrlimit(resource.RLIMIT_CORE)[1] != 0)
    lab.api.snapshot(lab.next(volume), new_id())
    lab.api.make_copy(lab.next(volume), new_id(), "qcow2")
    for secret in (marker, key.secret):
        assert not places_of(secret, lab.directory)
        assert not any(one in caplog.text.encode() for one in spellings(secret))
    assert places_of(write_marker(lab.attach(lab.create()), tmp_path), lab.directory), "it finds what is in clear"


def test_its_snapshots_clones_and_extension_need_no_key_and_keep_its_bytes(lab, key, tmp_path):
    volume, snapshot = encrypted(lab, key=key), new_id()
    socket = unlocked(lab, volume, key)
    first = write_marker(socket, tmp_path)
    lab.api.snapshot(lab.next(volume), snapshot)
    second = write_marker(socket, tmp_path)
    does(socket, "write -z 1M 64k", "read -P 0 1M 64k", "discard 1M 64k")
    assert start_of(unlocked(lab, encrypted(lab, source=Source(volume_id=volume.id)), key)) == second
    copy = unlocked(lab, encrypted(lab, source=Source(volume_id=volume.id, snapshot_id=snapshot)), key, read_only=True)
    assert start_of(copy) == first and qemu_io(copy, "write 0 512").returncode
    with pytest.raises(VolumeError, match="must both be encrypted"):
        lab.create(2, source=Source(volume_id=volume.id))
    lab.export(volume)
    volume = lab.next(volume, size_gb=2)
    lab.api.extend(volume)
    lab.api.revert(lab.next(volume), snapshot)
    socket = unlocked(lab, volume, key)
    assert start_of(socket) == first
    does(socket, f"write -P 7 {2 * GIB - 512} 512", f"read -P 7 {2 * GIB - 512} 512")
    assert qemu_io(socket, f"read {2 * GIB} 512").returncode


def test_an_image_reaches_the_pool_as_ciphertext_with_its_zeroes(lab, key, tmp_path):
    first, second, pool = secrets.token_bytes(32), secrets.token_bytes(32), lab.directory / "store/volumes"
    volume = encrypted(lab, image=lab.images.add("one", first + bytes(1 << 20) + b"\7" * 100), key=key)
    socket = unlocked(lab, volume, key)
    does(socket, "read -P 0 32 1M", f"read -P 7 {(1 << 20) + 32} 100")
    assert start_of(socket) == first and not places_of(first, pool)
    lab.export(volume)
    (tmp_path / "raw").write_bytes(second * 16)
    subprocess.run(["qemu-img", "convert", "-O", "qcow2", tmp_path / "raw", tmp_path / "small"], check=True)
    subprocess.run(["qemu-img", "create", "-qf", "qcow2", tmp_path / "large", str(GIB + 512)], check=True)
    small, large = (lab.images.add(name, (tmp_path / name).read_bytes(), "qcow2") for name in ("small", "large"))
    with pytest.raises(VolumeError, match="a key is required"):
        lab.api.reimage(lab.next(volume), small)
    with pytest.raises(ImageUnusable, match="needs 2 GiB"):
        lab.api.reimage(lab.next(volume), large, key)
    lab.api.reimage(lab.next(volume), small, key)
    assert start_of(unlocked(lab, volume, key)) == second and not places_of(second, pool)
    assert not list((lab.directory / "store/volume-copies").iterdir())
    assert not places_of(key.secret, lab.directory)


def test_a_connector_takes_no_other_header_than_that_of_its_key(lab, key, tmp_path):
    volume = encrypted(lab, key=key)
    marker = write_marker(unlocked(lab, volume, key), tmp_path)
    with pytest.raises(VolumeError, match="LUKS header does not match its key"):
        unlocked(lab, volume, VolumeKey(secret=bytes(32)))
    fields, endless = luks.fields(key), struct.pack(">I", 2**32 - 1)
    for hostile in (fields.replace(b"xts-plain64", b"ecb".ljust(11, b"\0")), fields[:212] + endless + fields[216:]):
        (tmp_path / "fields").write_bytes(hostile)
        does(lab.attach(volume), f"write -s {tmp_path / 'fields'} 0 4k")
        before = lab.machines["store"].connectors.connected()
        with pytest.raises(VolumeError, match="LUKS header does not match its key"):
            unlocked(lab, volume, key)
        assert lab.machines["store"].connectors.connected() == before
    (tmp_path / "fields").write_bytes(fields)
    does(lab.attach(volume), f"write -s {tmp_path / 'fields'} 0 4k", "write -P 1 4k 1M")  # its key slot is never read
    assert start_of(unlocked(lab, volume, key)) == marker


@pytest.mark.long
@pytest.mark.skipif(not ceph.is_installed(), reason="needs Ceph")
class TestInCeph:
    @pytest.fixture
    def cluster(self):
        made = ceph.Cluster(cephx=True)
        yield made
        made.remove()

    @pytest.fixture
    def entry(self, cluster):
        return f"pool:rbd:{cluster.pool('volumes')}"

    def test_a_connector_opens_it_and_ceph_has_only_ciphertext(self, cluster, lab, key, tmp_path):
        first = secrets.token_bytes(32)
        volume = encrypted(lab, image=lab.images.add("one", first * 16), key=key)
        old = unlocked(lab, volume, key, "lab1")
        assert start_of(old) == first
        second = write_marker(old, tmp_path)
        assert start_of(unlocked(lab, volume, key, "lab2")) == second
        assert qemu_io(old, "write 0 512").returncode, "its export is closed"
        clone = encrypted(lab, source=Source(volume_id=volume.id))
        assert start_of(unlocked(lab, clone, key, read_only=True)) == second
        for name in cluster.run("rbd", "ls", "volumes").split():
            cluster.run("rbd", "export", f"volumes/{name}", exported := tmp_path / f"{name}.raw")
            with open(exported, "rb") as file:
                start = file.read(2 * LUKS_HEADER_BYTES)
            assert start.startswith(luks.header(key)) and first not in start and second not in start
        assert not places_of(second, lab.directory) + places_of(key.secret, lab.directory)


def test_cryptsetup_reads_the_header_of_a_luks2_volume(lab, tmp_path):
    key, content, raw = VolumeKey(secret=bytes(range(32)), luks_version=2), secrets.token_bytes(32), tmp_path / "raw"
    volume = encrypted(lab, image=lab.images.add("one", content), key=key)
    [disk] = lab.directory.glob(f"store/volumes/*/{volume.id}/disk.qcow2")
    subprocess.run(["qemu-img", "convert", "-O", "raw", disk, raw], check=True)
    assert start_of(unlocked(lab, volume, key)) == content
    if shutil.which("cryptsetup"):
        for action in (
            ["open", "--test-passphrase", "--type=luks2", "--key-file=-"],
            ["convert", "-q", "--type=luks1"],
        ):
            command = ["cryptsetup", *action, "--disable-locks", raw]
            subprocess.run(command, input=luks.passphrase(key), text=True, check=True)
        image = ["--image-opts", f"driver=luks,key-secret=key,file.filename={raw}"]
        secret = ["--object", f"secret,id=key,data={luks.passphrase(key)}"]
        assert content[:16].hex(" ") in subprocess.check_output(
            ["qemu-io", *secret, *image, "-c", "read -v 0 16"], text=True
        )
    assert hashlib.sha256(luks2.header(key)).hexdigest()[:32] == "ff3577a5351e63c936f415c7d88d8148"
