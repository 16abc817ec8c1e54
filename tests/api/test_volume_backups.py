"""Backups of volumes by the Block Storage API, on a real host with real bytes."""

import base64
import json
import shutil
import subprocess
import uuid
from types import SimpleNamespace

import gevent
import pytest
from compute_cloud import HOST, joined
from msgspec.structs import force_setattr
from test_image_import import options as options
from test_image_s3_store import bucket as bucket
from test_image_s3_store import gateway as gateway
from volume_requests import V, act, at, becomes, make, messages, shown

from nova0.config import CONF
from nova0.controller.conductor import signals
from nova0.controller.db.operation_tables import OperationRow
from nova0.controller.image import storage
from nova0.controller.volume.operations import base
from nova0.controller.volume.tables import VolumeBackupRow, VolumeKeyRow, VolumeRow
from nova0.mesh.surface import LONG
from nova0.objects.errors import NoSpace
from tests.unit.host.lab import kill_host
from tests.waiting import wait_until

pytestmark = [
    pytest.mark.covers("S034"),
    pytest.mark.skipif(not shutil.which("qemu-storage-daemon"), reason="needs QEMU's tools"),
]
MIB = 1 << 20


@pytest.fixture(scope="module")
def pool(cloud):
    CONF.set_override("volume_backends", ["disk:file"])
    host = joined(cloud)
    CONF.clear_override("volume_backends")
    yield host.volumes.drivers["disk"]
    kill_host(host)


@pytest.fixture
def me(cloud, pool, request):
    name = request.node.name[-50:]
    return cloud.new_user(name, name, "member")


def io(pool, volume, *commands):
    """`read -P` fails on other bytes."""
    words = [word for command in commands for word in ("-c", command)]
    subprocess.run(["qemu-io", *words, pool.folder / volume / "disk.qcow2"], check=True, stdout=subprocess.DEVNULL)


def objects(cloud, backup):
    return sorted(storage.folder(cloud.services.state_dir).glob(f"backup-{backup}*"))


def restore(http, backup, until="available", **wanted):
    answer = http.post(f"{V}/backups/{backup}/restore", {"restore": wanted})
    assert answer.status_code == 202, answer.text
    id = answer.json()["restore"]["volume_id"]
    becomes(http, id, until)
    assert shown(http, backup, "backup")["status"] == "available"
    return id


def test_a_chain_holds_only_what_changed_and_outlives_its_volume(cloud, pool, me):
    id = make(me, size=1, name="data", metadata={"a": "1"})
    assert me.post(f"{V}/backups", {"backup": {"volume_id": id, "incremental": True}}).status_code == 400
    io(pool, id, *(f"write -P {n + 1} {8 + n}M 1M" for n in range(4)))
    full = make(me, "backup", volume_id=id)
    io(pool, id, "write -P 9 0 64k", "write -z 9M 1M")  # all else moves in the file
    second = make(me, "backup", volume_id=id, incremental=True)
    io(pool, id, "write -P 2 20M 1M")  # as only its grandparent has
    third = make(me, "backup", volume_id=id, incremental=True)
    sizes = [objects(cloud, one)[0].stat().st_size for one in (full, second, third)]
    assert sizes[0] > 4 * MIB and sizes[1] < MIB / 2 and sizes[2] < 1.5 * MIB
    assert [me.delete(f"{V}/backups/{one}").status_code for one in (full, second)] == [400, 400]
    restore(me, full, volume_id=id)
    io(pool, id, "read -P 0 0 64k", "read -P 2 9M 1M", "read -P 0 20M 1M")
    me.delete(f"{V}/volumes/{id}")
    becomes(me, id, "gone")
    assert "3 backups" in cloud.admin.delete(f"/identity/v3/projects/{me.project_id}").text
    new = me.post(f"{V}/volumes", {"volume": {"backup_id": third, "size": 2}}, **at("3.47")).json()["volume"]
    assert new["status"] == "creating"
    new = new["id"]
    assert becomes(me, new, "available")["metadata"] == {"a": "1", "src_backup_id": third}
    io(pool, new, "read -P 9 0 64k", "read -P 1 8M 1M", "read -P 0 9M 1M", "read -P 2 20M 1M", "read -P 0 2047M 1M")
    for one in (third, second, full):
        assert me.delete(f"{V}/backups/{one}").status_code == 202
        wait_until(lambda one=one: not objects(cloud, one))
    assert not list(storage.folder(cloud.services.state_dir).glob("copy-*"))


def test_a_snapshot_is_backed_up_at_the_size_it_had(pool, me):
    id = make(me, size=1)
    io(pool, id, "write -P 1 0 64k")
    snapshot = make(me, "snapshot", volume_id=id)
    io(pool, id, "write -P 2 0 64k")
    act(me, id, "os-extend", new_size=2)
    becomes(me, id, "available")
    backup, larger = make(me, "backup", volume_id=id, snapshot_id=snapshot), make(me, "backup", volume_id=id)
    new = restore(me, backup)
    io(pool, new, "read -P 1 0 64k")
    assert (shown(me, new)["size"], shown(me, snapshot, "snapshot")["status"]) == (1, "available")
    assert "too small" in me.post(f"{V}/backups/{larger}/restore", {"restore": {"volume_id": new}}).text
    assert [one["id"] for one in me.get(f"{V}/backups?snapshot_id={snapshot}").json()["backups"]] == [backup]


def test_a_restore_that_fails_leaves_the_old_bytes(cloud, pool, me, monkeypatch):
    def full(*words):
        raise NoSpace("/secret/path")

    id = make(me, size=1)
    io(pool, id, "write -P 1 0 64k")
    backup = make(me, "backup", volume_id=id)
    io(pool, id, "write -P 2 0 64k")
    for file in objects(cloud, backup)[:2]:
        good = file.read_bytes()
        file.write_bytes(good[:-1] + bytes([good[-1] ^ 1]))
        restore(me, backup, volume_id=id)
        file.write_bytes(good)
    assert ["damaged" in text for text in messages(me, id)] == [True, True]
    monkeypatch.setattr(pool, "_resize", full)
    restore(me, backup, "error_restoring", volume_id=id)
    io(pool, id, "read -P 2 0 64k")
    assert not any(word in "".join(messages(me, id)) for word in (HOST, "secret"))


def test_what_a_host_sends_is_looked_into(cloud, pool, me, monkeypatch):
    def lying(volume_id, disk_format, target, *more):
        subprocess.run(["qemu-img", "create", "-qu", "-f", "qcow2", "-F", "raw", "-b", "/etc/shadow", target, "1G"])

    id = make(me, size=1)
    monkeypatch.setattr(pool, "copy_out", lying)
    backup = make(me, "backup", "error", volume_id=id)
    assert "backing file" in shown(me, backup, "backup")["fail_reason"] and not objects(cloud, backup)
    assert shown(me, id)["status"] == "available"
    assert act(cloud.admin, backup, "os-reset_status", "backup", status="available").status_code == 400


def test_quota_and_room_are_held_before_all_is_copied(cloud, pool, me, monkeypatch):
    id, limits = make(me, size=2), f"{V}/os-quota-sets/{me.project_id}"
    io(pool, id, "write -P 1 0 4M")
    for quota in ({"backups": 0}, {"backups": 5, "backup_gigabytes": 1}):
        cloud.admin.put(limits, {"quota_set": quota})
        assert me.post(f"{V}/backups", {"backup": {"volume_id": id}}).status_code == 413
    cloud.admin.delete(limits)
    monkeypatch.setattr(storage, "room", lambda state_dir: 2 * MIB)
    assert "exceeds the 1 MiB" in shown(me, make(me, "backup", "error", volume_id=id), "backup")["fail_reason"]
    assert me.get(f"{V}/limits").json()["limits"]["absolute"]["totalBackupGigabytesUsed"] == 2
    act(me, id, "os-volume_upload_image", image_name="x", disk_format="qcow2")
    becomes(me, id, "available")
    assert "exceeds the 1 MiB" in messages(me, id)[0]
    assert act(me, make(me, size=101), "os-volume_upload_image", image_name="raw").status_code == 413


def test_a_record_is_an_admins_and_names_nothing_but_what_it_was_made_of(cloud, pool, me):
    def imported(http, record):
        text = base64.b64encode(json.dumps(record).encode()).decode()
        return http.post(f"{V}/backups/import_record", {"backup-record": exported | {"backup_url": text}})

    id, admin, copy = make(me, size=1), cloud.admin, str(uuid.uuid4())
    io(pool, id, "write -P 7 0 64k")
    backup, other = make(me, "backup", volume_id=id), make(me, "backup", volume_id=id)
    assert cloud.demo.post(f"{V}/backups/{backup}/restore", {"restore": {}}).status_code == 404
    assert me.get(f"{V}/backups/{backup}/export_record").status_code == 403
    exported = admin.get(f"{V}/backups/{backup}/export_record").json()["backup-record"]
    record = json.loads(base64.b64decode(exported["backup_url"])) | {"id": copy}
    assert imported(me, record).status_code == 403
    for forged in ({"id": other}, {"stored_as": other}, {"stored_as": "../x"}, {"store": "http"}, {"key": "k"}):
        assert imported(admin, record | forged).status_code == 400, forged
    assert imported(admin, record | {"size_gb": 0, "project_id": me.project_id}).status_code == 201
    assert (shown(admin, copy, "backup")["size"], shown(me, copy, "backup")["status"]) == (1, "gone")
    for one in (backup, other):
        me.delete(f"{V}/backups/{one}")
    wait_until(lambda: not objects(cloud, other))
    io(pool, restore(admin, copy), "read -P 7 0 64k")
    admin.delete(f"{V}/backups/{copy}")
    wait_until(lambda: not objects(cloud, backup))
    assert imported(admin, record).status_code == 400


def test_an_encrypted_volume_comes_back_with_its_key(cloud, pool, me):
    def key_of(id):
        return cloud.store.read(lambda: VolumeKeyRow.known("id", VolumeRow.known("id", id).key_id).wrapped)

    kind = cloud.admin.post(f"{V}/types", {"volume_type": {"name": "secret"}}).json()["volume_type"]["id"]
    encryption = {"encryption": {"provider": "luks", "control_location": "front-end"}}
    assert cloud.admin.post(f"{V}/types/{kind}/encryption", encryption).status_code == 200
    id, plain = make(me, size=1, volume_type="secret"), make(me, size=1)
    backup, key = make(me, "backup", volume_id=id), key_of(id)
    assert "same key" in me.post(f"{V}/backups/{backup}/restore", {"restore": {"volume_id": plain}}).text
    in_clear = {"volume": {"backup_id": backup, "volume_type": "__DEFAULT__"}}
    assert me.post(f"{V}/volumes", in_clear, **at("3.47")).status_code == 400
    me.delete(f"{V}/volumes/{id}")
    becomes(me, id, "gone")
    new = restore(me, backup)
    assert key_of(new) == key and shown(me, new)["encrypted"]
    io(pool, new, f"read -P {ord('L')} 0 1", "read -P 0 1G 2M")
    me.delete(f"{V}/volumes/{new}")
    me.delete(f"{V}/backups/{backup}")
    wait_until(lambda: not cloud.store.read(VolumeKeyRow.select().exists))


def test_a_restore_does_not_pile_up_metadata(pool, me):
    id = make(me, size=1, metadata={f"old{n}": "" for n in range(100)})
    backup, own = make(me, "backup", volume_id=id), {f"new{n}": "" for n in range(100)}
    assert me.put(f"{V}/volumes/{id}/metadata", {"metadata": own}).ok
    kept = shown(me, restore(me, backup, volume_id=id))["metadata"]
    assert len(kept) == 128 and own.items() < kept.items()


@pytest.mark.parametrize("what", ["backup", "restore"])
def test_it_stops_when_others_have_taken_the_controllers_room(cloud, pool, me, monkeypatch, what):
    """Of many that are asked for at once each finds room at its start; and the store lies on that disk."""

    def usage(path):
        found, coming = real(path), list(storage.folder(cloud.services.state_dir).glob("copy-*"))
        most.append(sum(file.stat().st_blocks * 512 for file in coming))
        return found._replace(free=60 * MIB) if most[-1] else found

    id, real, most = make(me, size=1), shutil.disk_usage, []
    io(pool, id, "write -P 1 0 40M")
    backup = make(me, "backup", volume_id=id) if what == "restore" else None
    monkeypatch.setattr(storage, "shutil", SimpleNamespace(disk_usage=usage))
    if backup:
        restore(me, backup, volume_id=id)
    else:
        id = make(me, "backup", "error", volume_id=id)
    assert ["image storage is full" in text for text in messages(me, id)] == [True] and max(most) < 30 * MIB


def test_a_restore_may_take_longer_than_other_calls(pool, me, monkeypatch):
    """Half an hour, which is theirs, is not enough for a large volume."""
    id, reimage = make(me, size=1), pool.reimage
    backup = make(me, "backup", volume_id=id)
    monkeypatch.setattr(pool, "reimage", lambda *words: (gevent.sleep(0.3), reimage(*words)))
    monkeypatch.setattr(base, "ASK_S", 0)
    CONF.set_override("host_timeout", 0, "volume")
    total_s = LONG.total_s
    force_setattr(LONG, "total_s", 0.2)
    try:
        restore(me, backup, volume_id=id)
    finally:
        force_setattr(LONG, "total_s", total_s)
        CONF.clear_override("host_timeout", "volume")


def as_it_was(cloud, kind, step, volume, status, generation):
    """In a transaction: a store is restored whose backup was made during the first such operation."""
    first = OperationRow.where("subject = ? AND kind = ? ORDER BY id", volume, kind)[0]
    VolumeRow.change({"id": volume}, generation=generation, status=status)
    OperationRow.change({"uuid": first.uuid}, state="ready", step=step, attempt=9, finished_at=None)
    signals.work_recorded()


def test_a_restored_store_does_not_restore_a_volume_once_more(cloud, pool, me):
    id = make(me, size=1)
    backup = make(me, "backup", volume_id=id)
    restore(me, backup, volume_id=id)
    generation = cloud.store.read(lambda: VolumeRow.known("id", id).generation)
    io(pool, id, "write -P 2 0 64k")
    make(me, "snapshot", volume_id=id)
    cloud.store.write(lambda: as_it_was(cloud, "backup.restore", "assemble", id, "restoring-backup", generation))
    wait_until(lambda: shown(me, id)["status"] != "restoring-backup")
    io(pool, id, "read -P 2 0 64k")
    assert "database was restored" in messages(me, id)[0]
    restore(me, backup, volume_id=id)  # what is asked after that is done
    io(pool, id, "read -P 0 0 64k")


def test_a_restored_store_does_not_put_later_bytes_in_place_of_a_backup(cloud, pool, me):
    def restored():
        VolumeBackupRow.change({"id": backup}, status="creating", stored_as=None, manifest=None)
        as_it_was(cloud, "backup.create", "act", id, "backing-up", 2)

    id = make(me, size=1)
    backup = make(me, "backup", volume_id=id)
    before = [file.read_bytes() for file in objects(cloud, backup)]
    io(pool, id, "write -P 2 0 64k")
    cloud.store.write(restored)
    becomes(me, id, "available")
    assert [file.read_bytes() for file in objects(cloud, backup)] == before
    assert "database was restored" in shown(me, backup, "backup")["fail_reason"]


@pytest.mark.long
@pytest.mark.root
def test_they_lie_in_a_bucket_and_one_that_was_cut_leaves_nothing_there(cloud, pool, me, bucket):
    id = make(me, size=1)
    io(pool, id, "write -P 1 0 12M")
    bucket.left = MIB
    assert "Image store s3" in shown(me, make(me, "backup", "error", volume_id=id), "backup")["fail_reason"]
    bucket.heal()
    bucket.becomes()
    full = make(me, "backup", volume_id=id)
    io(pool, id, "write -P 2 1M 64k")
    second = make(me, "backup", volume_id=id, incremental=True)
    assert len(bucket.keys()) == 6 and not objects(cloud, full)
    io(pool, restore(me, second), "read -P 1 0 1M", "read -P 2 1M 64k")
    for one in (second, full):
        me.delete(f"{V}/backups/{one}")
    bucket.becomes()
