"""A pool on a file server never blocks its host's event loop."""

import shutil

import pytest
from gevent import monkey

from nova0.host.volumes.file import pool_path
from nova0.objects.volume import Source
from tests.blocking import no_access_from_the_loop
from tests.unit.volumes.storage_lab import does, new_id
from tests.waiting import wait_until

pytestmark = pytest.mark.once


@pytest.fixture
def share(lab):
    (share := lab.directory / "share").mkdir()
    lab.entry = f"pool:file:{share}"
    lab.restart()
    return share


def test_every_operation_uses_the_pool_from_other_threads(lab, share):
    with no_access_from_the_loop(share):
        volume, snapshot = lab.create(), new_id()
        with lab.attached(volume) as socket:
            lab.api.snapshot(lab.next(volume), snapshot)
            lab.api.extend(volume := lab.next(volume, size_gb=2))
            does(socket, "write 0 512")
        lab.create(2, source=Source(volume_id=volume.id))
        lab.api.revert(lab.next(volume), snapshot)
        lab.api.reimage(lab.next(volume), lab.images.add("image", b"x" * 512))
        lab.restart()
        lab.api.delete_snapshot(lab.next(volume), snapshot)
        lab.api.delete(lab.next(volume))


def test_a_hung_pool_is_reported_and_occupies_one_thread(lab, share, monkeypatch):
    hang, calls, disk_usage = monkey.get_original("_thread", "allocate_lock")(), [], shutil.disk_usage

    def hanging(path):
        if str(path).startswith(str(share)):
            calls.append(path)
            with hang:
                pass
        return disk_usage(path)

    def trouble():
        return lab.compute("store").host_state().pools[0].trouble

    monkeypatch.setattr(pool_path, "TIMEOUT_S", 0.2)
    with hang:
        monkeypatch.setattr(shutil, "disk_usage", hanging)
        wait_until(lambda: trouble() and calls)
        assert "does not respond" in trouble() and len(calls) == 1
    wait_until(lambda: not trouble())
