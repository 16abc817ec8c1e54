"""Makes the simulated drivers of guests and volumes slow, and lets them fail."""

from collections import Counter
from functools import partialmethod

import gevent

from nova0.host.virt.fake import FakeDriver
from nova0.host.virt.fake_snapshots import FakeSnapshots
from nova0.host.volumes.fake import FakeVolumeDriver
from nova0.objects.errors import DriverError, VolumeError
from tests.simulation.system.kernel import KERNEL

INJECTED = "an injected failure of the driver"
VOLUME_METHODS = ("create", "delete", "extend", "snapshot", "delete_snapshot", "revert", "reimage", "copy_out")


class Drivers:
    def __init__(self):
        self.max_delay_s = 0.0
        self.broken = Counter()  # All calls fail on these machines.
        self.fails_once = set()  # The next call for each of these servers and volumes fails.
        fail_as_ordered = FakeDriver._fail_as_ordered

        def on_guest(driver, stage, guest):
            self._call(stage, guest.directory.rpartition("/")[2], DriverError)
            fail_as_ordered(driver, stage, guest)

        def on_snapshot(snapshots, method, *arguments):
            self._call(f"{method.__name__} snapshot", snapshots.directories[0].parts, DriverError)
            return method(snapshots, *arguments)

        def on_volume(driver, method, volume, *arguments):
            self._call(f"{method.__name__} volume", getattr(volume, "id", volume), VolumeError)
            return method(driver, volume, *arguments)

        FakeDriver._fail_as_ordered = on_guest
        for name in ("create", "restore"):
            setattr(FakeSnapshots, name, partialmethod(on_snapshot, getattr(FakeSnapshots, name)))
        for name in VOLUME_METHODS:
            setattr(FakeVolumeDriver, name, partialmethod(on_volume, getattr(FakeVolumeDriver, name)))

    def _call(self, what, subjects, error):
        if self.max_delay_s:
            gevent.sleep(self.max_delay_s * KERNEL.rng.random() ** 3)
        doomed, host = {one for one in self.fails_once if one in subjects}, KERNEL.current.computer.name
        if doomed or self.broken[host]:
            self.fails_once -= doomed
            KERNEL.note(f"FAULT the driver fails to {what}")
            KERNEL.counts["failures of drivers"] += 1
            raise error(f"{host}: {what}: {INJECTED}")
