"""Fake drivers that declare what libvirt and LXC declare, and whose disks and volumes carry one word of data."""

import base64
import io
import re
import struct
import tarfile
from dataclasses import replace
from pathlib import Path

import gevent

from nova0.host.virt import fake
from nova0.host.virt.driver import disk_name
from nova0.host.virt.fake_guest import FakeMirrors, FakeVolumes
from nova0.host.volumes import fake as fake_volumes
from nova0.host.volumes.connectors import Connectors
from nova0.host.volumes.driver import Image
from nova0.objects.errors import NotSupported
from nova0.objects.host import Exits, Trouble
from nova0.objects.states import PowerState
from tests.matrix.cells import declared
from tests.simulation.system.kernel import KERNEL

SECTOR = 512
DRIVERS, POOLS = {}, {}  # They have the objects of each host, by the names of the host and the driver.
EXPORT_NAMES, SHARES = {}, {}  # They have the export of each attachment, and the shares of each guest on each host.
_WORD = re.compile(rb"data-\d+\.")


def word_in(content):
    """Return the word that a disk contains, whatever its uncompressed format is."""
    return found[0].decode() if (found := _WORD.search(content)) else None


def sector(word):
    return (word or "").encode().ljust(SECTOR, b"\0")


def archive(word):
    with tarfile.open(fileobj=(buffer := io.BytesIO()), mode="w") as tar:
        for name in ("sbin/init", "data"):
            (entry := tarfile.TarInfo(name)).size = SECTOR
            tar.addfile(entry, io.BytesIO(sector(word)))
    return buffer.getvalue()


class Machines(fake.FakeDriver):
    name, capabilities = "libvirt", declared("libvirt")
    encode = staticmethod(sector)
    copy_s = 0.0  # A copy of a disk takes this long.

    def __init__(self, host, *arguments, **named):
        super().__init__(host, *arguments, **named)
        self._file = self._file.with_name(f"{self.name}-{self._file.name}")

    def open(self):
        DRIVERS[self.host, self.name] = self
        return super().open()

    def needs_files(self):
        return True

    def define(self, instance, disks):
        super().define(instance, disks)
        SHARES[self.host, instance.uuid] = {one.name: Path(one.source) for one in instance.shares}
        if disks.base and not (root := self.root_disk(instance.uuid)).exists():
            root.write_bytes(self.encode(word_in(disks.base.read_bytes())))

    def troubles(self):
        """Report a full disk, because the counters from which the controller finds one are invented here."""
        trouble = Trouble(key="full", title="The disk is full", what="the disk is full", remedy="free space")
        return [trouble] if KERNEL.computer(self.host).is_full else []

    def root_disk(self, uuid):
        return Path(self._all[uuid].directory, disk_name(self._all[uuid].disk))

    def export_disk(self, instance, disk, target, check):
        gevent.sleep(Machines.copy_s)
        super().export_disk(instance, disk, target, check)

    def volumes(self):
        return MachineVolumes(self._guest, self._work, self._save)


class Containers(Machines):
    """The program of an OCI container crashes at each start if it has the variable CRASH and is not `repaired`."""

    name, capabilities = "lxc", declared("lxc")
    formats, export_format = ("root-tar",), "root-tar"
    encode = staticmethod(archive)

    def __init__(self, *arguments, **named):
        super().__init__(*arguments, **named)
        self._crashing = set()

    def host_state(self):
        state = super().host_state()
        state.supported = [(state.arch, "lxc", "exe")]
        return state

    def define(self, instance, disks):
        super().define(instance, disks)
        crashes = b"CRASH" in base64.b64decode(instance.user_data or "") and instance.image.name != "repaired"
        (self._crashing.add if crashes else self._crashing.discard)(instance.uuid)

    def start(self, uuid: str) -> None:
        """Wait for the host of each volume, as the mount of a real volume does."""
        links = {frozenset((self.host, exported(one)[0].machine.host)) for one in self._guest(uuid).volumes}
        while links & KERNEL.partitions:
            gevent.sleep(1)
        super().start(uuid)

    def reset(self, uuid: str) -> None:
        self.cut_power(uuid)
        self.start(uuid)

    def tend(self):
        for uuid, guest in list(self._all.items()):
            if guest.reason == fake.NO_SPACE and not KERNEL.computer(self.host).is_full:
                self._become(uuid, PowerState.RUNNING, "resumed")
            elif uuid in self._crashing and guest.power == PowerState.RUNNING:
                self.exit_program(uuid, 3, restarts=True)

    def _become(self, uuid, power, *arguments, **named):
        if power == PowerState.SHUTDOWN:
            self._guest(uuid).exits = Exits()
        super()._become(uuid, power, *arguments, **named)

    def find(self, uuid):
        found = super().find(uuid)
        return replace(found, disk_error=False, waits_for_disk=True) if found and found.disk_error else found

    def found(self):
        return [self.find(uuid) for uuid in self._all]

    def volumes(self):
        return ContainerVolumes(self._guest, self._work, self._save)


class CopyingMirrors(FakeMirrors):
    def pivot(self, uuid, mirror):
        (source, old), (target, new) = exported(mirror.of), exported(mirror.to.attachment_id)
        target.words[new, None] = source.words.get((old, None))
        super().pivot(uuid, mirror)


class MachineVolumes(FakeVolumes):
    def mirrors(self):
        return CopyingMirrors(self)


class ContainerVolumes(FakeVolumes):
    def mirrors(self):
        raise NotSupported("the volume of a running container cannot be moved: stop it first")

    def grow(self, uuid, attachment_id, size_bytes):
        if self.guest(uuid).power != PowerState.SHUTDOWN:
            raise NotSupported("a container sees the new size after a restart")


class Pool(fake_volumes.FakeVolumeDriver):
    """`words` has the data of each volume and snapshot, by their IDs."""

    def open(self, volume_ids):
        self.words = POOLS[self.machine.host].words if self.machine.host in POOLS else {}
        POOLS[self.machine.host] = self
        super().open(volume_ids)

    def create(self, volume, content, check):
        if volume.id not in self.volumes:
            if isinstance(content, Image):
                self.words[volume.id, None] = word_in(content.fetch().read_bytes())
            else:
                self.words[volume.id, None] = content and self.words[content.volume_id, content.snapshot_id]
        super().create(volume, content, check)

    def snapshot(self, volume_id, snapshot_id):
        super().snapshot(volume_id, snapshot_id)
        self.words[volume_id, snapshot_id] = self.words[volume_id, None]

    def revert(self, volume, snapshot_id, check):
        super().revert(volume, snapshot_id, check)
        self.words[volume.id, None] = self.words[volume.id, snapshot_id]

    def reimage(self, volume, image, check):
        self.words[volume.id, None] = word_in(image.fetch().read_bytes())

    def copy_out(self, volume_id, disk_format, target, check, snapshot_id=None):
        super().copy_out(volume_id, disk_format, target, check, snapshot_id)
        content = sector(self.words[volume_id, snapshot_id])
        target.write_bytes(_qcow2(content) if disk_format == "qcow2" else content)


def _qcow2(content):
    """Return a disk of one sector. Its clusters are the header, two for reference counts, two tables and the data."""
    header = struct.pack(">4sIQIIQIIQQIIQ", b"QFI\xfb", 2, 0, 0, 9, SECTOR, 0, 1, 3 * SECTOR, SECTOR, 1, 0, 0)
    tables = (struct.pack(">Q", 1 << 63 | number * SECTOR) for number in (4, 5))
    clusters = (header, struct.pack(">Q", 2 * SECTOR), struct.pack(">6H", *[1] * 6), *tables, content)
    return b"".join(cluster.ljust(SECTOR, b"\0") for cluster in clusters)


def exported(attachment_id):
    """Return the pool and the volume to which the export of an attachment leads."""
    for pool in POOLS.values():
        for id, volume in pool.volumes.items():
            if any(one.name == EXPORT_NAMES.get(attachment_id) for one in volume.exports):
                return pool, id
    raise AssertionError(f"the attachment {attachment_id} has no open export")


def install():
    connect = Connectors.connect

    def noted(self, attachment_id, connection, *arguments, **named):
        EXPORT_NAMES[attachment_id] = connection.export.name
        return connect(self, attachment_id, connection, *arguments, **named)

    Connectors.connect, fake_volumes.FakeVolumeDriver = noted, Pool
