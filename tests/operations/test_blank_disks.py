"""Swap and ephemeral disks: within the flavor, and through every move."""

from __future__ import annotations

import json
import shutil
from dataclasses import replace

import pytest

from nova0.host.disk.blank import make_raw
from nova0.objects.metadata import ec2_meta_data
from tests.operations import checker
from tests.operations.cases import CASES, OPTIONS
from tests.operations.client import HOST
from tests.operations.test_crash_matrix import VICTIMS, run


@pytest.fixture(scope="module", autouse=True)
def _flavors(_world):
    for name, ephemeral, swap in (("roomy", 3, 64), ("more-swap", 3, 128), ("no-swap", 3, 0)):
        flavor = {"id": name, "name": name, "vcpus": 1, "ram": 64, "disk": 1, "swap": swap}
        assert _world.request("POST", "/v2.1/flavors", {"flavor": flavor | {"OS-FLV-EXT-DATA:ephemeral": ephemeral}}).ok


def blank(**more):
    return {"source_type": "blank", "destination_type": "local", "boot_index": -1} | more


def has(world, server):
    return [(one.device, one.guest_format, one.size_mb) for one in world.record(server).blank_disks]


def files(world, server):
    instance, host = world.record(server), world.show(server)[HOST]
    return [world.disk(host, server, one.beside(instance.disk)) for one in instance.ephemeral_disks]


def test_a_server_has_those_of_its_flavor_or_those_that_it_names_and_volumes_come_after(world):
    assert has(world, world.boot(flavorRef="roomy")) == [("vdb", "ext4", 3072), ("vdc", "swap", 64)]
    volume = {"source_type": "blank", "destination_type": "volume", "volume_size": 1}
    named = [volume, blank(guest_format="swap", volume_size=8), blank(volume_size=1, guest_format="ext3")]
    server = world.boot(flavorRef="roomy", block_device_mapping_v2=[*named, blank(volume_size=2)])
    assert has(world, server) == [("vdb", "ext3", 1024), ("vdc", "ext4", 2048), ("vdd", "swap", 8)]
    shown = ec2_meta_data(world.record(server), "2009-04-04")["block-device-mapping"]
    assert (shown["ephemeral1"], shown["swap"], shown["ebs0"]) == ("/dev/vdc", "/dev/vdd", "/dev/vde")
    first = [{"device_name": "vdb", "virtual_name": "swap"}, {"virtual_name": "ephemeral0", "volume_size": 1}]
    server = world.boot(flavorRef="roomy", block_device_mapping=first)
    assert has(world, server) == [("vdb", "ext4", 1024), ("vdc", "swap", 64)]


def test_what_the_flavor_does_not_allow_is_refused(world):
    for devices, words in (
        ([blank(volume_size=2), blank(volume_size=2)], "Ephemeral disks requested are larger"),
        ([blank(volume_size=1), blank()], "Ephemeral disks requested are larger"),
        ([blank(guest_format="swap", volume_size=65)], "Swap drive requested is larger"),
        ([blank(guest_format="swap", volume_size=1)] * 2, "More than one swap"),
        ([blank(guest_format="-O ntfs")], "guest_format"),
        ([blank(boot_index=0)], "boot_index"),
        ([blank(disk_bus="scsi")], "disk_bus"),
    ):
        asked = world.create(flavorRef="roomy", block_device_mapping_v2=devices)
        assert asked.status == 400 and words in json.dumps(asked.body), asked
    world.refused(world.boot(flavorRef="roomy"), "resize", {"flavorRef": "42"}, 400, "3 GiB of ephemeral")


def test_ephemeral_disks_are_kept_by_cold_moves_and_swap_follows_the_flavor(world, option):
    for setting in OPTIONS.items():
        option(*setting)
    server = world.boot(flavorRef="no-swap", block_device_mapping_v2=[blank(volume_size=1), blank(volume_size=2)])
    for number, file in enumerate(files(world, server)):
        file.write_text(f"scratch {number}")
    for action, body, swap in (
        ("resize", {"flavorRef": "roomy"}, [64]), ("revertResize", None, []), ("migrate", None, []),
        ("confirmResize", None, []), ("resize", {"flavorRef": "more-swap"}, [128]), ("confirmResize", None, [128]),
        ("rescue", None, [128]), ("unrescue", None, [128]),
    ):  # fmt: skip
        world.do(server, action, body)
        assert [file.read_text() for file in files(world, server)] == ["scratch 0", "scratch 1"], action
        assert [size for _, kind, size in has(world, server) if kind == "swap"] == swap, action
        checker.settle(world)
    for names in (["rebuild"], ["shelve", "offload", "unshelve"], ["evacuate"]):
        files(world, server)[0].write_text("scratch")
        for name in names:
            CASES[name].ask(world, server)
            world.wait_idle()
        assert [file.read_text() for file in files(world, server)] == ["", ""], names
        checker.settle(world)


@pytest.mark.parametrize("back", [False, True])
@pytest.mark.full
def test_no_crash_while_one_is_carried_loses_it_or_leaves_a_copy(world, monkeypatch, back):
    def migrate(cloud, server):
        files(cloud, server)[0].write_text("scratch")
        return cloud.act(server, "migrate")

    def clear(clear=world.clear):
        [(server,)] = world.sql("SELECT uuid FROM instance WHERE deleted_at IS NULL")
        assert files(world, server)[0].read_text() == "scratch"
        clear()

    with monkeypatch.context() as patch:
        patch.setattr(world, "flavors", ("roomy",))
        patch.setattr(world, "clear", clear)
        case = replace(CASES["migrate"], ask=migrate)
        points = run(world, case, back)
        for point in {point for point in points if point[1].endswith("_disk") or point[0] == "within"}:
            for controller, returns in VICTIMS[point[0]] if points.count(point) > 1 else ():
                run(world, case, back, (point, 1), controller, returns)


def test_an_ephemeral_disk_can_have_xfs(world, tmp_path):
    if not shutil.which("mkfs.xfs", path="/usr/sbin:/sbin"):
        pytest.skip("needs xfsprogs")
    server = world.boot(flavorRef="roomy", block_device_mapping_v2=[blank(volume_size=1, guest_format="xfs")])
    make_raw(tmp_path / "disk", world.record(server).ephemeral_disks[0], "ephemeral0")
    with open(tmp_path / "disk", "rb") as disk:
        assert disk.read(4) == b"XFSB" and b"ephemeral0" in disk.read(508)
