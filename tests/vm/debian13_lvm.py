"""Tests the lvm volume driver on a real thin pool. test_lvm.py runs this file in an emulated machine."""

import contextlib
import os
import subprocess

import pytest

from nova0.drivers.findings import Look
from nova0.host.volumes import removal
from nova0.host.volumes.lvm.driver import LvmVolumeDriver
from nova0.host.volumes.lvm.thin_pool import ThinPool
from nova0.objects.errors import NoSpace, VolumeError
from tests.unit.volumes.conftest import lab, lab_kind  # noqa: F401
from tests.unit.volumes.driver_contract import BytesContract, DriverContract, captured
from tests.unit.volumes.storage_lab import an_export, does, new_id
from tests.vm.hosts import run
from tests.waiting import wait_until

# ruff: noqa: F811
GROUP, POOL = "test-group", "test-group/thin"
small = pytest.mark.parametrize("pool_size", ["32M"])


@pytest.fixture(scope="module")
def group(tmp_path_factory):
    file = tmp_path_factory.mktemp("lvm") / "disk"
    run("truncate", "--size=3G", str(file))
    device = run("losetup", "--find", "--show", str(file)).strip()
    run("vgcreate", GROUP, device)
    yield
    run("vgremove", "--yes", GROUP)
    run("losetup", "--detach", device)


@pytest.fixture
def pool_size():
    return "2G"


@pytest.fixture
def entry(group, pool_size, monkeypatch):
    monkeypatch.setattr("nova0.host.volumes.lvm.driver.OPEN_TIMEOUT_S", 60)
    run("lvcreate", "--type=thin-pool", "--discards=nopassdown", f"--size={pool_size}", f"--name={POOL}")
    yield f"pool:lvm:{POOL}"
    run("lvremove", "--yes", GROUP)


def names():
    return set(run("lvs", "--noheadings", "--options=lv_name", GROUP).split()) - {"thin"}


def trouble(lab):
    return lab.conductor.reports[-1].pools[0].trouble


class TestContract(DriverContract, BytesContract):
    pass


def test_only_tagged_logical_volumes_are_removed(lab):
    deleted, left = lab.create(), lab.create()
    lab.api.snapshot(deleted, new_id())
    foreign = [f"nova0_{one.id}_9" for one in (deleted, left)]
    run("lvcreate", "--snapshot", f"--name={foreign[0]}", f"{GROUP}/nova0_{deleted.id}_1")
    run("lvcreate", "--virtualsize=1G", f"--name={foreign[1]}", f"--thinpool={POOL}")
    lab.api.delete(deleted)
    lab.kill("store")
    removal.remove_volumes(lab.directory / "store")
    assert names() == set(foreign)


def test_the_host_recognizes_nothing_in_a_volume_and_guests_cannot_open_it(lab, tmp_path):
    run("truncate", "--size=16M", str(tmp_path / "guest"))
    loop, scan = run("losetup", "--find", "--show", str(tmp_path / "guest")).strip(), "--config=devices/scan_lvs=1"
    run("vgcreate", "guest", loop)
    assert "guest" in run("vgs", scan)
    run("losetup", "--detach", loop)
    volume = lab.create(image=lab.images.add("guest", (tmp_path / "guest").read_bytes()))
    device = f"/dev/{GROUP}/nova0_{volume.id}_1"
    with lab.attached(volume) as socket:
        does(socket, f"read -P {ord('L')} 512 1")  # LABELONE
        assert os.stat(device).st_uid == 0 and not os.listdir("/dev/.nova0")
        with pytest.raises(OSError, match="busy"):
            os.open(device, os.O_RDONLY | os.O_EXCL)
    assert "guest" not in run("vgs", scan)
    assert subprocess.run(["blkid", "--probe", device], check=False).returncode == 2
    with open(os.open(device, os.O_RDONLY | os.O_EXCL)), pytest.raises(VolumeError, match="another program"):
        lab.export(volume, an_export("store"))


@small
def test_a_new_volume_shows_no_deleted_data(lab):
    with lab.attached(first := lab.create()) as socket:
        does(socket, "write -P 7 0 28M")
    lab.api.delete(lab.next(first))
    with lab.attached(lab.create()) as socket:
        for chunk in range(0, 256, 64):
            starts = [number << 16 for number in range(chunk, chunk + 64)]
            does(socket, *(f"write {at} 512" for at in starts), *(f"read -P 0 {at + 512} 65024" for at in starts))
    run("lvchange", "--zero=n", POOL)
    with pytest.raises(VolumeError, match="lvchange --zero y"):
        lab.create()
    lab.restart()
    wait_until(lambda: "lvchange --zero y" in trouble(lab))


@small
def test_a_nearly_full_pool_refuses_volumes_and_snapshots_but_not_backups(lab):
    with lab.attached(volume := lab.create()) as socket:
        does(socket, "write -P 7 0 30M")
        wait_until(lambda: "at least 90% full" in trouble(lab), timeout_s=120)
        [finding] = LvmVolumeDriver.findings(POOL, Look(lab.directory))
        assert "at least 90% full" in finding.found and "lvextend" in finding.remedy
        for call in (lab.create, lambda: lab.api.snapshot(lab.next(volume), new_id())):
            with pytest.raises(NoSpace, match="at least 90% full"):
                call()
        assert captured(lab, volume, 1)[1][0] == 7
        does(socket, "discard 0 30M")
    wait_until(lambda: not trouble(lab), timeout_s=120)
    assert len(names()) == 1 and lab.create()


def test_a_pool_whose_metadata_is_nearly_full_refuses_volumes(lab):
    lab.create()
    device = f"{GROUP.replace('-', '--')}-thin-tpool"
    # Each thin device takes one of the 1024 blocks of the metadata.
    run("sh", "-ec", f"for id in $(seq 1000 1670); do dmsetup message {device} 0 create_thin $id; done", timeout_s=900)
    with pytest.raises(NoSpace, match=r"metadata .* full: run `lvextend --poolmetadatasize"):
        lab.create()
    assert "metadata" in LvmVolumeDriver.findings(POOL, Look(lab.directory))[0].found


@pytest.mark.parametrize(("step", "pattern"), [("complete", 5), ("remove", 6)])
def test_an_interrupted_reimage_leaves_one_whole_disk_after_a_reboot(lab, monkeypatch, step, pattern):
    volume = lab.create(image=lab.images.add("old", b"\x05" * 512))

    def crash(*_):
        raise VolumeError("crashed")

    with monkeypatch.context() as patch, contextlib.suppress(VolumeError):
        for name in (step, "remove"):
            patch.setattr(ThinPool, name, crash)
        lab.api.reimage(volume, lab.images.add("new", b"\x06" * 512))
    assert len(names()) == 2
    lab.kill("store")
    run("vgchange", "--activate=n", GROUP)
    lab.host()
    wait_until(lambda: len(names()) == 1, timeout_s=120, interval_s=1)
    with lab.attached(volume) as socket:
        does(socket, f"read -P {pattern} 0 512")


def test_doctor_explains_a_wrong_name(entry, tmp_path):
    run("lvcreate", "--size=4M", "--name=plain", GROUP)
    wrong = {"missing/thin": "not found", f"{GROUP}/plain": "not a thin pool", "--all": "not the name of a thin pool"}
    for argument, words in wrong.items():
        assert words in LvmVolumeDriver.findings(argument, Look(tmp_path))[0].found
    assert not LvmVolumeDriver.findings(f"/dev/{POOL}", Look(tmp_path))
