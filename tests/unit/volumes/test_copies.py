"""A volume takes the bytes of a copy that a machine offers."""

from __future__ import annotations

import subprocess

import pytest
from msgspec.structs import replace

from nova0.mesh.streams.files import Files
from nova0.objects.errors import ImageUnusable, NoSpace, Stale, VolumeError
from nova0.objects.volume import Volume
from nova0.system import free_space
from tests.unit.volumes.storage_lab import an_export, does, new_id

MIB = 1024**2


def send(lab, source, target, snapshot_id=None, in_place=False):
    copy = new_id()
    lab.api.make_copy(lab.next(source), copy, "qcow2", snapshot_id)
    lab.api.take_copy(lab.next(target), copy, lab.api.offer_copy(source, copy, "store"), in_place)
    lab.api.drop_copy(source, copy)


def test_a_volume_is_made_again_with_its_snapshot_and_takes_no_more_room(lab):
    source, snapshot = lab.create(), new_id()
    with lab.attached(source) as socket:
        does(socket, "write -P 1 0 16M")
    lab.api.snapshot(lab.next(source), snapshot)
    source = replace(source, size_gb=2)
    lab.api.extend(lab.next(source))
    with lab.attached(source) as socket:
        does(socket, "write -P 2 1M 1M", "write -z -u 8M 8M", "write -P 3 1500M 1M")
    target = Volume(id=new_id(), generation=1, backend="pool", size_gb=1)
    send(lab, source, target, snapshot)
    lab.api.snapshot(lab.next(target), snapshot)
    target = replace(target, size_gb=2)
    send(lab, source, target, in_place=True)
    with lab.attached(target) as socket:
        does(socket, "read -P 1 0 1M", "read -P 2 1M 1M", "read -P 1 2M 6M", "read -P 0 8M 8M", "read -P 3 1500M 1M")
    files = {path.stat().st_ino: path.stat() for path in (lab.directory / "store/volumes/pool" / target.id).iterdir()}
    assert sum(one.st_blocks for one in files.values()) * 512 < 21 * MIB
    lab.api.revert(lab.next(target), snapshot)
    with lab.attached(target) as socket:
        does(socket, "read -P 1 0 16M", "read -P 0 1500M 1M")
    assert not list((lab.directory / "store/volume-copies").iterdir())


def test_a_move_and_a_revert_are_measured_while_the_volume_is_in_use(lab, monkeypatch):
    volume, snapshot, compute = lab.create(), new_id(), lab.compute("store")

    def measured(is_mirrored):
        transfer = compute.measure_volume(volume, is_mirrored)
        return transfer.stored // MIB, transfer.received // MIB, transfer.scratch // MIB

    with lab.attached(volume) as socket:
        does(socket, "write -P 1 0 16M", "flush")
        assert (measured(False), measured(True)) == ((16, 16, 0), (16, 0, 0))
        lab.api.snapshot(lab.next(volume), snapshot)
        does(socket, "write -P 2 12M 8M", "flush")
        assert (measured(False), measured(True)) == ((24, 20, 20), (24, 16, 0))
    other = lab.create()
    with monkeypatch.context() as patch:
        patch.setattr(free_space, "reserve_of", lambda total: total)
        compute.check_restore_space(new_id(), {}, [(volume, snapshot)])
    send(lab, other, volume)  # The snapshot is now in another file, from which a revert copies it.
    monkeypatch.setattr(free_space, "reserve_of", lambda total: total)
    with pytest.raises(NoSpace, match="the restore: it needs 16 MiB"):
        compute.check_restore_space(new_id(), {}, [(volume, snapshot)])


def test_it_takes_none_that_names_a_file_or_is_too_large_and_none_while_in_use(lab):
    volume, sent, files = lab.create(), lab.directory / "sent", Files(lab.controller)
    (lab.directory / "secret").write_bytes(b"s" * MIB)

    def take(*words, order=None):
        subprocess.run(["qemu-img", "create", "-q", "-f", "qcow2", sent, *words], check=True, cwd=lab.directory)
        lab.api.take_copy(order or lab.next(volume), new_id(), files.offer(sent, peer="store"))

    with lab.attached(volume) as socket:
        does(socket, "write -P 7 0 1M")
    hostile = {"backing file": ("-b", "secret", "-F", "raw"), "another file": ("-o", "data_file=data", "1M")}
    for why, words in {**hostile, "does not fit": ("2G",)}.items():
        with pytest.raises(ImageUnusable, match=why):
            take(*words)
    with pytest.raises(Stale):
        take("1M", order=volume)
    [connection] = lab.export(volume, an_export("store"))
    with pytest.raises(VolumeError, match="in use"):
        take("1M")
    does(lab.connect(connection), "read -P 7 0 1M")
    assert not list((lab.directory / "store/volume-copies").iterdir())
