"""What every volume driver does, as the controller sees it. A subclass has a fixture `entry`, which names its driver
for the pool `pool`; one whose volumes have bytes is a `BytesContract`, too."""

from __future__ import annotations

import subprocess

import pytest
from msgspec.structs import replace

from nova0.disk_image import inspection
from nova0.host.volumes import removal
from nova0.mesh.streams.files import Files
from nova0.mesh.streams.offers import fetch_offered
from nova0.objects.backup import Bitmaps
from nova0.objects.errors import ImageUnusable, Stale, VolumeError, VolumeNotFound
from nova0.objects.volume import Source, Volume
from tests.unit.volumes.storage_lab import GIB, an_export, does, new_id, qemu_io
from tests.waiting import wait_until


def fetched(lab, volume, disk_format):
    copy_id, path = new_id(), lab.directory / "store" / f"fetched.{disk_format}"
    for _ in range(2):
        lab.api.make_copy(lab.next(volume), copy_id, disk_format)
    fetch_offered(Files(lab.controller), lab.api.offer_copy(volume, copy_id, "ctl"), path, lambda done, size: None)
    lab.api.drop_copy(volume, copy_id)
    with pytest.raises(VolumeError):
        lab.api.offer_copy(volume, copy_id, "ctl")
    return path


def captured(lab, volume, number, meanwhile=lambda: None):
    """Take backup `number`. Return whether it is incremental, and the first byte of each cluster that it contains."""
    capture_id, host = new_id(), lab.compute("store")
    since, new = (f"nova0-00000000-{one:016x}" for one in (number - 1, number))
    lab.api.begin_capture(lab.next(volume), capture_id, Bitmaps(since=since, new=new))
    meanwhile()
    disk = wait_until(lambda: host.capture_status(capture_id).disks, timeout_s=500)["vda"]  # LVM reads every block.
    offset, clusters = 0, {}
    while offset < disk.size:
        chunk = host.read_capture(capture_id, "vda", offset)
        for one in chunk.extents:
            clusters |= {(one.offset + at) >> 16: sum(one.data[at : at + 1]) for at in range(0, one.length, 1 << 16)}
        offset = chunk.end
    host.end_capture(capture_id)
    return disk.incremental, clusters


class DriverContract:
    def test_its_pool_is_in_the_hosts_report(self, lab):
        (pool,) = lab.compute("store").host_state().pools
        assert (pool.backend, pool.trouble) == ("pool", "") and 0 < pool.free_gb <= pool.total_gb

    def test_every_call_may_be_repeated(self, lab):
        volume, snapshot_id, export = lab.create(), new_id(), an_export("store")
        larger = replace(volume, size_gb=2)
        calls = [
            lambda: lab.api.create(volume),
            lambda: lab.api.snapshot(volume, snapshot_id),
            lambda: lab.api.extend(larger),
            lambda: lab.api.revert(larger, snapshot_id),
            lambda: lab.api.set_exports(larger, (export,)),
            lambda: lab.api.delete_snapshot(larger, snapshot_id),
            lambda: lab.api.delete(larger),
        ]
        for call in calls:
            assert call() == call()
        assert removal.volumes_here(lab.directory / "store") == []

    def test_a_late_call_opens_nothing_and_makes_nothing_also_after_a_restart(self, lab):
        volume, gone, never = lab.create(), lab.create(), Volume(id=new_id(), generation=2, backend="pool", size_gb=1)
        late = lab.next(volume)
        assert lab.api.set_exports(lab.next(volume), ()) is None
        lab.api.delete(gone)
        lab.api.delete(never)
        lab.restart()
        with pytest.raises(Stale, match=f"store: volume {volume.id}") as refused:
            lab.api.set_exports(late, (an_export("store"),))
        assert refused.value.data["known"] == 3
        with pytest.raises(Stale):
            lab.api.delete(late)
        for deleted in (gone, never):
            with pytest.raises(Stale):
                lab.api.create(replace(deleted, generation=9))
        assert lab.machines["store"].volumes.held() == [replace(volume, generation=3)]

    def test_what_is_not_there_is_not_found(self, lab):
        volume = lab.create()
        for call in (
            lambda: lab.api.snapshot(replace(volume, id=new_id()), new_id()),
            lambda: lab.api.revert(volume, new_id()),
            lambda: lab.create(source=Source(volume_id=new_id())),
            lambda: lab.create(source=Source(volume_id=volume.id, snapshot_id=new_id())),
        ):
            with pytest.raises(VolumeNotFound):
                call()

    def test_a_volume_in_use_is_not_changed_under_its_guest_and_none_shrinks(self, lab):
        volume, snapshot_id, export = lab.create(2), new_id(), an_export("store")
        lab.api.snapshot(volume, snapshot_id)
        (connection,) = lab.export(volume, export)
        lab.restart()
        with pytest.raises(VolumeError, match="detach it first"):
            lab.api.revert(lab.next(volume), snapshot_id)
        with pytest.raises(VolumeError, match="detach it first"):
            lab.api.reimage(lab.next(volume), lab.images.add("image", b"x" * 512))
        if not lab.compute("store").host_state().pools[0].extends_online:
            with pytest.raises(VolumeError, match="detach it first"):
                lab.api.extend(lab.next(volume, size_gb=3))
        with pytest.raises(VolumeError, match="can't shrink"):
            lab.api.extend(lab.next(volume, size_gb=1))
        with pytest.raises(VolumeError, match="at least as large"):
            lab.create(1, source=Source(volume_id=volume.id))
        assert lab.export(volume, export, an_export("store"))[0] == connection

    def test_a_copy_is_an_image_that_the_cloud_takes(self, lab):
        with open(fetched(lab, lab.create(), "qcow2"), "rb") as file:
            assert inspection.inspect(file.fileno(), "qcow2")

    def test_its_volumes_go_with_the_machine(self, lab):
        volume = lab.create()
        lab.kill("store")
        assert removal.remove_volumes(lab.directory / "store") == ["1 volume of the pool pool"]
        assert not list(lab.directory.rglob(f"{volume.id}*"))


class BytesContract:
    def test_a_capture_has_the_data_of_its_start(self, lab):
        volume = lab.create(9)
        with lab.attached(volume) as socket:
            does(socket, "write -P 1 64k 64k", "write -P 2 8G 64k")
            incremental, clusters = captured(lab, volume, 1, lambda: does(socket, "write -P 3 0 128k"))
            [copy] = lab.api.volume_copies(None)
        assert not incremental and {at: byte for at, byte in clusters.items() if byte} == {1: 1, 8 * GIB >> 16: 2}
        assert (copy.volume.id, len(copy.exports)) == (volume.id, 1)

    def test_snapshots_and_clones_are_of_their_moment_and_stand_alone(self, lab):
        volume, first, second = lab.create(), new_id(), new_id()
        with lab.attached(volume) as socket:
            does(socket, "read -P 0 0 1M", "write -P 1 0 1M")
            lab.api.snapshot(lab.next(volume), first)
            does(socket, "write -P 2 0 64k")
            clone = lab.create(2, source=Source(volume_id=volume.id))
            lab.api.snapshot(lab.next(volume), second)
            does(socket, "write -P 3 0 1M")
            assert lab.api.snapshots(volume) == sorted([first, second])
            lab.api.delete_snapshot(lab.next(volume), second)
            assert (lab.api.snapshots(volume), lab.api.snapshots(clone)) == ([first], [])
        volume = lab.next(volume, size_gb=2)
        lab.api.extend(volume)
        of_snapshot = lab.create(1, source=Source(volume_id=volume.id, snapshot_id=first))
        with lab.attached(volume) as socket:
            does(socket, "read -P 3 0 1M", f"write -P 4 {GIB} 64k")
        lab.api.revert(lab.next(volume), first)
        with lab.attached(volume) as socket:
            does(socket, "read -P 1 0 1M", f"read -P 0 {GIB} 64k")
        lab.api.delete(lab.next(volume))
        with lab.attached(clone) as socket:
            does(socket, "read -P 2 0 64k", "read -P 1 64k 960k", f"read -P 0 {GIB} 64k")
        with lab.attached(of_snapshot) as socket:
            does(socket, "read -P 1 0 1M")
            assert qemu_io(socket, f"read {GIB} 512").returncode

    def test_an_image_goes_in_and_comes_out_and_snapshots_outlive_another(self, lab):
        volume, snapshot_id = lab.create(image=lab.images.add("raw", b"\x05" * 65536)), new_id()
        lab.api.snapshot(volume, snapshot_id)
        with lab.attached(volume) as socket:
            does(socket, "read -P 5 0 64k", "write -P 6 0 64k")
            copy = fetched(lab, volume, "qcow2")
        other = lab.create(image=lab.images.add("copy", copy.read_bytes(), "qcow2"))
        lab.api.reimage(lab.next(volume), lab.images.add("another", b"\x07" * 512))
        assert lab.api.snapshots(volume) == [snapshot_id]
        for one, pattern in ((other, "6 0 64k"), (volume, "7 0 512"), (volume, "0 512 1M")):
            with lab.attached(one) as socket:
                does(socket, f"read -P {pattern}")
        lab.api.revert(lab.next(volume), snapshot_id)
        with lab.attached(volume) as socket:
            does(socket, "read -P 5 0 64k")

    def test_an_image_reads_no_file_of_the_host_and_a_bad_one_changes_nothing(self, lab, tmp_path):
        (tmp_path / "secret").write_bytes(b"s" * 512)
        images = {}
        for name, more in {"backed": ["-F", "raw", "-b", tmp_path / "secret"], "large": ["-o", "size=2G"]}.items():
            subprocess.run(["qemu-img", "create", "-q", "-f", "qcow2", *more, tmp_path / name], check=True)
            images[name] = (tmp_path / name).read_bytes()
        volume = lab.create(image=lab.images.add("raw", b"\x05" * 512))
        for name, body in images.items():
            with pytest.raises(ImageUnusable):
                lab.api.reimage(lab.next(volume), lab.images.add(name, body, "qcow2"))
        with lab.attached(volume) as socket:
            does(socket, "read -P 5 0 512", f"write -s {tmp_path / 'backed'} 0 64k")  # a guest may write any header
        with lab.attached(lab.create(source=Source(volume_id=volume.id))) as socket:
            does(socket, f"read -P {ord('Q')} 0 1")

    def test_a_read_only_export_takes_no_write(self, lab):
        (connection,) = lab.export(lab.create(), an_export("store", read_only=True))
        assert qemu_io(lab.connect(connection), "read 0 512", read_only=True).returncode == 0
        with pytest.raises(VolumeError):
            lab.connect(replace(connection, export=replace(connection.export, read_only=False)))
