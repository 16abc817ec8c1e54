"""Gives disks and volumes contents, and checks that nothing but a restore replaces them.

A guest reads and writes each of its disks when it starts to run, and for the last time when it stops. A write is a
unique mark, which copies carry along. Each read must find a mark that the history of its disk allows.
"""

import itertools
import json
import re
import struct
from collections import defaultdict

from nova0.controller.conductor.base import Done
from nova0.host.operations import prepare
from nova0.host.virt.fake import FakeDriver
from nova0.host.virt.fake_guest import FakeMirrors
from nova0.host.volumes.fake import CLUSTER, FakeVolumeDriver
from nova0.objects.backup import ROOT_DEVICE
from nova0.objects.instance import storage_of
from nova0.objects.states import PowerState
from nova0.objects.volume import Source
from tests.simulation.system.kernel import KERNEL

ANYTHING = None
MARK = re.compile(rb"write \d+;")
# Each of these kinds has the key of its data that names the copy which it makes, or to which it returns.
COPYING = {
    "create_snapshot": "snapshot_id",
    "snapshot": "image_id",
    "backup": "image_id",
    "snapshot.create": "snapshot_id",
    "backup.create": "backup_id",
    "volume.upload": "image_id",
}
RETURNING = {"restore_snapshot": "snapshot_id", "volume.revert": "snapshot_id", "backup.restore": "backup_id"}
REPLACE_DISK = ("rebuild", "evacuate", "recover", "revert_resize", "restore_snapshot", "restore_backup")
REPLACE_DISK += ("restore_plan_backup",)
REPLACE_VOLUME = ("volume.revert", "volume.reimage", "volume.overwrite", "volume.recover", "backup.restore")


def mark_in(path):
    found = path.exists() and MARK.search(path.read_bytes())
    return found[0] if found else b""


def _qcow2(data):
    """Return a disk of one cluster: a header, two tables of reference counts, two tables of addresses, and the data."""
    header = struct.pack(">4sIQIIQIIQQIIQ", b"QFI\xfb", 2, 0, 0, 9, CLUSTER, 0, 1, 3 * CLUSTER, CLUSTER, 1, 0, 0)
    tables = [struct.pack(">Q", 1 << 63 | number * CLUSTER) for number in (4, 5)]
    clusters = (header, struct.pack(">Q", 2 * CLUSTER), struct.pack(">6H", *[1] * 6), *tables, data)
    return b"".join(cluster.ljust(CLUSTER, b"\0") for cluster in clusters)


class Data:
    def __init__(self, client):
        self._client, self._cloud, self._numbers = client, client.cloud, itertools.count()
        self._history = defaultdict(list)  # Each disk has the times from which it may contain a set of marks.
        self._copies = {}  # Each copy has its disk, and the first and the last time at which it was being made.
        self._handled = set()
        self._deleted = set()  # The deletion of these servers has reached their hosts, even if it has then failed.
        self.in_pools = {}  # The key has a volume's ID in its pool, and a snapshot's ID or None.
        self._give_volumes_contents()
        self._create_disks_from_images()
        self._let_guests_write()
        self._cloud.conductor.before_step.append(self._before_step)
        self._cloud.conductor.after_step.append(self._after_step)
        self._cloud.on_rollback.append(lambda _: (self._history.clear(), self._copies.clear()))

    def write_volume(self, id, id_in_pool):
        self._verify(id, self.in_pools.get((id_in_pool, None), b""))
        self.in_pools[id_in_pool, None] = self._new_mark(id)

    def complaints(self):
        """Yield the disks, volumes and copies of a cloud at rest whose contents are wrong."""
        sql, client, found = self._cloud.sql, self._client, {}
        for id, host, image, spec in sql(
            "SELECT uuid, host, shelved_image_id, spec FROM instance WHERE deleted_at IS NULL AND launched_at > 0"
        ):
            if (host in client.host_dirs or image) and not json.loads(spec).get("root_volume"):
                found[id] = mark_in(client.disk(host, id) if host else client.controller_dir / "images" / image)
        found |= {id: self.in_pools.get((name, None), b"") for id, name in sql(_VOLUMES)}
        yield from (self._wrong(id, mark, self._allowed(id)) for id, mark in found.items())
        copies = {id: self.in_pools.get((name, id), b"") for id, name in sql(_VOLUME_SNAPSHOTS)}
        for (id,) in sql("SELECT id FROM image WHERE status = 'active' AND deleted_at IS NULL AND size > 0"):
            copies[id] = mark_in(client.controller_dir / "images" / id)
        for id, server, host, contents in sql(_SERVER_SNAPSHOTS):
            if name := json.loads(contents).get("disks", {}).get(ROOT_DEVICE):
                folders = client.disk(host, server).parent, client.host_dirs[host] / "instances" / server
                files = [one for folder in folders for one in folder.rglob(f"{name}.snapshot")]
                if not files:
                    yield f"the snapshot {id} of {server} is available, but {host} does not have it"
                copies[id] = files and mark_in(files[0])
        yield from (
            self._wrong(f"the copy {id}", mark, self._allowed_in(id)) for id, mark in copies.items() if mark != []
        )

    def _allowed(self, id):
        return self._history[id][-1][1] if self._history[id] else ANYTHING

    def _allowed_in(self, copy):
        """Return the marks that a disk had while this copy of it was being made."""
        id, first, last = self._copies.get(copy, ("", 0, 0))
        before = [marks for moment, marks in self._history[id] if moment <= first][-1:] or [ANYTHING]
        sets = before + [marks for moment, marks in self._history[id] if first < moment <= last]
        return ANYTHING if ANYTHING in sets else set().union(*sets)

    def _allow(self, id, marks):
        self._history[id].append((KERNEL.now, marks))

    @staticmethod
    def _wrong(id, mark, allowed):
        if allowed is not ANYTHING and mark not in allowed:
            return f"the data of {id} is {mark}, and not one of {sorted(allowed)}"

    def _verify(self, id, mark):
        if id not in self._deleted and (complaint := self._wrong(id, mark, self._allowed(id))):
            KERNEL.fail(complaint)

    def _new_mark(self, id):
        self._allow(id, {mark := b"write %d;" % next(self._numbers)})
        KERNEL.note(f"{id} gets {mark.decode()}")
        KERNEL.counts["checked writes"] += 1
        return mark

    def _is_first(self, *key):
        return key not in self._handled and not self._handled.add(key)

    def _before_step(self, operation):
        row, step, data = operation.row, operation.step, operation.data
        self._note_copy(operation)
        if row.kind == "recover":
            self._deleted.discard(row.subject)
        if (row.kind, step) == ("delete", "unhost"):
            self._deleted.add(row.subject)
        elif row.kind in REPLACE_VOLUME and step == "act" and self._is_first(row.uuid):
            self._allow(row.subject, ANYTHING)
        elif row.kind == "swap_volume" and step == "pivot" and self._is_first(row.uuid):
            [self._allow(id, ANYTHING) for (id,) in self._cloud.sql(_SWAP_TARGETS, row.subject)]
        elif row.kind in REPLACE_DISK and row.past_return and not (row.kind == "evacuate" and data["links"]):
            if self._is_first(row.uuid):
                self._allow(row.subject, ANYTHING)
            if step == "start" and self._is_first(row.uuid, step):
                image = data.get("spec", {}).get("image") or {}
                copy = image.get("id") if row.kind == "restore_plan_backup" else data.get(RETURNING.get(row.kind))
                self._allow(row.subject, self._allowed_in(copy))

    def _after_step(self, operation, outcome):
        row = operation.row
        self._note_copy(operation)
        if row.kind in RETURNING and operation.step == "act" and isinstance(outcome, Done):
            self._allow(row.subject, self._allowed_in(operation.data[RETURNING[row.kind]]))

    def _note_copy(self, operation):
        row, data = operation.row, operation.data
        if copy := data.get(COPYING.get(row.kind)):
            if row.kind == "backup.create" and data["snapshot_id"]:
                self._copies[copy] = self._copies.get(data["snapshot_id"], ("", 0, 0))
            else:
                self._copies[copy] = row.subject, self._copies.get(copy, ("", KERNEL.now))[1], KERNEL.now

    def _create_disks_from_images(self):
        create = prepare.prepare

        def with_contents(guests, instance, *more):
            created = create(guests, instance, *more)
            mark = not instance.root_volume and mark_in(self._client.controller_dir / "images" / instance.image.id)
            if mark and not mark_in(disk := guests.disk(instance.uuid, instance.disk)):
                disk.write_bytes(mark.ljust(CLUSTER))
            return created

        prepare.prepare = with_contents

    def _let_guests_write(self):
        become = FakeDriver._become

        def changes_power(driver, uuid, power, kind, reason="", migration=""):
            guest = driver._guest(uuid)
            was_running, is_copied = guest.power == PowerState.RUNNING, bool(migration or guest.migration)
            if was_running != (power == PowerState.RUNNING) and not (is_copied or self._cloud.is_rolling_back):
                self._write_disks(driver.host, uuid, guest)
            become(driver, uuid, power, kind, reason, migration)

        FakeDriver._become = changes_power

    def _write_disks(self, host, uuid, guest):
        """Write unless the database cannot say which disks these are, or a live migration would copy the write."""
        if not self._cloud.process(self._cloud.controller, "controller"):
            return
        query = "SELECT spec, task_state FROM instance WHERE uuid = ? AND host = ? AND deleted_at IS NULL"
        for text, task in self._cloud.sql(query, uuid, host):
            spec = json.loads(text)
            is_copied = task == "migrating" and not storage_of(spec["disk"])
            if spec["disk"] == guest.disk and not (spec.get("root_volume") or is_copied):
                self._verify(uuid, mark_in(path := self._client.disk(host, uuid, guest.disk)))
                if not KERNEL.current.computer.is_full:
                    path.write_bytes(self._new_mark(uuid).ljust(CLUSTER))
            machine = next(one for one in self._cloud.hosts if one.name == host)
            for attachment in guest.volumes if not guest.mirrors else ():
                for id, name, migration in self._cloud.sql(_ATTACHED, attachment):
                    if not self._cloud.is_closed(name, machine, attachment):
                        self.write_volume(migration[7:] if migration.startswith("target:") else id, name)

    def _give_volumes_contents(self):
        contents = self.in_pools

        def after(owner, name):
            def decorate(effect):
                method = getattr(owner, name)
                setattr(owner, name, lambda self, *arguments: (method(self, *arguments), effect(*arguments))[0])

            return decorate

        def read(image):
            return mark_in(image.fetch()) if image.ref.name == "copy" else b""

        @after(FakeVolumeDriver, "create")
        def create(volume, content, _):
            if isinstance(content, Source):
                contents.setdefault((volume.id, None), contents.get((content.volume_id, content.snapshot_id), b""))
            elif content:
                contents.setdefault((volume.id, None), read(content))

        @after(FakeVolumeDriver, "delete")
        def delete(id):
            [contents.pop(key) for key in list(contents) if key[0] == id]

        @after(FakeVolumeDriver, "snapshot")
        def snapshot(id, snapshot_id):
            contents.setdefault((id, snapshot_id), contents.get((id, None), b""))

        @after(FakeVolumeDriver, "delete_snapshot")
        def delete_snapshot(id, snapshot_id):
            contents.pop((id, snapshot_id), None)

        @after(FakeVolumeDriver, "revert")
        def revert(volume, snapshot_id, _):
            contents[volume.id, None] = contents.get((volume.id, snapshot_id), b"")

        @after(FakeVolumeDriver, "reimage")
        def reimage(volume, image, _):
            contents[volume.id, None] = read(image)

        @after(FakeVolumeDriver, "copy_out")
        def copy_out(id, disk_format, target, _, snapshot_id=None):
            mark = contents.get((id, snapshot_id), b"")
            with open(target, "r+b") as file:
                file.write(_qcow2(mark) if disk_format == "qcow2" else mark.ljust(CLUSTER))

        pivot = FakeMirrors.pivot

        def pivoted(mirrors, uuid, mirror):
            pivot(mirrors, uuid, mirror)
            match [self._cloud.sql(_ATTACHED, id) for id in (mirror.of, mirror.to.attachment_id)]:
                case [[(_, source, _)], [(_, target, _)]]:
                    contents[target, None] = contents.get((source, None), b"")

        FakeMirrors.pivot = pivoted


_VOLUMES = "SELECT id, coalesce(name_id, id) FROM volume WHERE status IN ('available', 'in-use', 'reserved')"
_ATTACHED = """SELECT v.id, coalesce(v.name_id, v.id), coalesce(v.migration_status, '') FROM volume AS v
    JOIN volume_attachment AS a ON a.volume_id = v.id WHERE a.id = ?"""
_SWAP_TARGETS = "SELECT volume_id FROM volume_attachment WHERE server_id = ? AND replaces IS NOT NULL"
_VOLUME_SNAPSHOTS = """SELECT s.id, coalesce(v.name_id, v.id) FROM volume_snapshot AS s
    JOIN volume AS v ON v.id = s.volume_id WHERE s.status = 'available' AND v.status NOT LIKE '%deleting'"""
_SERVER_SNAPSHOTS = """SELECT s.id, i.uuid, i.host, s.contents FROM server_snapshot AS s
    JOIN instance AS i ON i.uuid = s.instance_uuid WHERE s.status = 'available' AND i.host IS NOT NULL"""
