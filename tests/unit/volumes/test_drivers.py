"""Our volume drivers hold the contract; and which pools a host has."""

from __future__ import annotations

import gevent
import pytest
from gevent.event import Event

from nova0.drivers.findings import BLOCKS, WARNING, Look
from nova0.host.volumes import backends
from nova0.objects.errors import DriverError, NoSpace, Stale, VolumeError
from nova0.objects.volume import Volume
from tests.unit.volumes.driver_contract import BytesContract, DriverContract
from tests.unit.volumes.storage_lab import an_export, new_id
from tests.waiting import wait_until


class TestFake(DriverContract):
    @pytest.fixture
    def entry(self):
        return "pool:fake:10"

    def test_it_is_as_large_as_its_entry_says(self, lab):
        lab.create(7)
        with pytest.raises(NoSpace, match=r"store: .* 3 GiB free"):
            lab.create(4)


@pytest.mark.covers("S004")
class TestFile(DriverContract, BytesContract):
    def test_a_delete_ends_a_create_and_leaves_nothing(self, lab):
        volume, asked, released = Volume(id=new_id(), generation=1, backend="pool", size_gb=1), Event(), Event()
        lab.images.before = lambda offset: (asked.set(), released.wait())
        creating = gevent.spawn(pytest.raises, Stale, lab.api.create, volume, image=lab.images.add("slow", b"x" * 512))
        asked.wait()
        lab.api.delete(lab.next(volume))
        creating.get()
        released.set()
        assert not list((lab.directory / "store/volumes/pool").iterdir())

    def test_a_pool_whose_disk_is_not_mounted_says_so_and_forgets_no_volume(self, lab):
        disk, away = lab.directory / "disk", lab.directory / "away"
        disk.mkdir()
        lab.entry = f"pool:file:{disk}"
        lab.restart()
        volume = lab.create()
        disk.rename(away)
        disk.mkdir()
        lab.restart()
        assert "mount it" in lab.compute("store").host_state().pools[0].trouble
        for call in (lab.create, lambda: lab.api.delete(volume)):
            with pytest.raises(VolumeError, match="mount it"):
                call()
        away.replace(disk)
        wait_until(lambda: lab.conductor.reports[-1].pools[0].total_gb)
        assert lab.export(volume, an_export("store"))


def test_a_host_has_one_pool_by_default():
    def drivers(entries, simulated=False):
        return [(one.name, one.kind.name) for one in backends.backends("lab1", entries, simulated)]

    assert drivers(["auto"]) == [("file", "file")] and drivers(["auto"], True) == [("fake", "fake")]
    assert drivers([]) == drivers([""]) == []
    refused = {"ssd": "NAME:DRIVER", "a:tape": "use fake, file", "../a:file": "letters"}
    for entry, words in refused.items():
        with pytest.raises(DriverError, match=f"lab1: volume_backends: .*{words}"):
            drivers([entry])


def test_doctor_names_what_a_pool_lacks(option, tmp_path):
    option("volume_backends", [f"ssd:file:{tmp_path}/none"])
    found = backends.findings("lab1", False, Look(tmp_path, path=str(tmp_path)))
    assert {one.level for one in found} == {WARNING}
    assert "qemu-system-common" in found[0].remedy and "is not a directory" in found[-1].found
    option("volume_backends", ["ssd"])
    assert [one.level for one in backends.findings("lab1", False, Look(tmp_path))] == [BLOCKS]
