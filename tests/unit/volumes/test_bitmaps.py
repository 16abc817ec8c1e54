"""A volume file's dirty bitmap is used only while it has recorded every change."""

import os
import signal

import pytest

from nova0.host.volumes import serving
from nova0.objects.backup import BLOCK_BYTES
from tests.unit.volumes.driver_contract import captured
from tests.unit.volumes.storage_lab import does, new_id

pytestmark = pytest.mark.once
CLUSTERS = BLOCK_BYTES >> 16


def block(number, *first_bytes):
    """Return the clusters of a changed block, which an increment contains as a whole."""
    values = (*first_bytes, *[0] * (CLUSTERS - len(first_bytes)))
    return dict(enumerate(values, number * CLUSTERS))


def test_changes_are_tracked_across_attachments_and_restarts_but_not_across_a_revert(lab, monkeypatch):
    monkeypatch.setattr(serving, "GRACEFUL_S", 60)  # A daemon that is killed cannot store its bitmaps.
    volume, snapshot_id = lab.create(), new_id()
    assert captured(lab, volume, 1) == (False, {})
    with lab.attached(volume) as socket:
        does(socket, "write -P 1 0 192k")
        does(socket, f"write -P 3 {BLOCK_BYTES} 64k")
        both = block(0, 1, 1, 1) | block(1, 3)
        assert captured(lab, volume, 2, lambda: does(socket, "write -P 2 0 64k")) == (True, both)
        lab.api.snapshot(lab.next(volume), snapshot_id)
        does(socket, "write -z -u 64k 64k")
    lab.restart()
    assert captured(lab, volume, 3) == (True, block(0, 2, 0, 1))
    assert captured(lab, volume, 3) == (True, block(0, 2, 0, 1)), "a backup that was not completed is repeated"
    lab.api.revert(lab.next(volume), snapshot_id)
    assert captured(lab, volume, 4) == (False, {0: 2, 1: 1, 2: 1, CLUSTERS: 3})


def test_a_killed_storage_daemon_causes_a_full_copy_and_the_volume_can_still_grow(lab):
    volume = lab.create()
    captured(lab, volume, 1)
    with lab.attached(volume) as socket:
        does(socket, "write -P 1 0 64k")
        os.kill(lab.machines["store"].volumes.drivers["pool"]._serving(volume.id).daemon.pid, signal.SIGKILL)
    assert captured(lab, volume, 2) == (False, {0: 1})
    lab.api.extend(lab.next(volume, size_gb=2))
    assert [one.size_gb for one in lab.machines["store"].volumes.held()] == [2]
