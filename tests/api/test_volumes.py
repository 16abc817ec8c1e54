"""Volumes and snapshots by the Block Storage API, on a real host with pretended bytes."""

import json
from contextlib import contextmanager
from functools import partial

import pytest
from compute_cloud import HOST
from gevent.event import Event
from nova0.agents.images import ImagesAgent
from served import image_row
from volume_requests import V, act, at, becomes, make, messages, shown

from nova0.config import CONF
from nova0.controller.conductor import signals
from nova0.controller.db.operation_tables import UNFINISHED, OperationRow
from nova0.controller.image import storage
from nova0.controller.volume import attachments
from nova0.controller.volume.tables import VolumeRow
from nova0.objects.errors import NoSpace, VolumeError
from tests.waiting import wait_until

pytestmark = [pytest.mark.covers("S034"), pytest.mark.postgresql]


@pytest.fixture
def me(compute, request):
    """A member of a project of its own."""
    name = request.node.name[-50:]
    return compute.cloud.new_user(name, name, "member")


def driver(compute):
    [one] = compute.host.volumes.drivers.values()
    return one


@contextmanager
def held(compute, method):
    """The pool does not do that before the block ends. Yields what is set once it is asked."""
    asked, go, does = Event(), Event(), getattr(driver(compute), method)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(driver(compute), method, lambda *words: (asked.set(), go.wait(), does(*words))[-1])
        try:
            yield asked
        finally:
            go.set()


def fails(monkeypatch, compute, method, error):
    def raising(*words):
        raise error

    monkeypatch.setattr(driver(compute), method, raising)


def test_versions_are_found_and_negotiated(cloud):
    every, one = cloud.nobody.get("/volume/"), cloud.nobody.get(f"{V}/")
    assert (every.status_code, one.status_code) == (300, 200)
    assert [(v["version"], v["links"][0]["href"]) for v in one.json()["versions"]] == [("3.71", f"{cloud.url}{V}/")]
    catalog = cloud.demo.get("/identity/v3/auth/catalog").json()["catalog"]
    assert {s["type"] for s in catalog if s["endpoints"][0]["url"] == cloud.url + V} == {"volumev3", "block-storage"}
    assert cloud.demo.get(f"{V}/volumes", **at("latest")).headers["OpenStack-API-Version"] == "volume 3.71"
    assert cloud.demo.get(f"{V}/attachments", headers={"OpenStack-API-Version": "volumev3 3.27"}).ok
    assert [cloud.demo.get(f"{V}/volumes", **at(v)).status_code for v in ("3.72", "2.1", "x")] == [406, 406, 400]
    assert cloud.demo.get(f"{V}/{cloud.demo.project_id}/volumes/detail").json() == {"volumes": []}
    assert cloud.demo.get(f"{V}/{cloud.admin.project_id}/volumes").status_code == 400
    assert cloud.demo.get(f"{V}/volumes/none").json()["itemNotFound"]["code"] == 404
    assert cloud.demo.get(f"{V}/consistencygroups/detail").json() == {"consistencygroups": []}
    refused = cloud.demo.post(f"{V}/consistencygroups", {"consistencygroup": {}})
    assert refused.status_code == 501 and "volume groups" in refused.text


@pytest.mark.quick
def test_the_life_of_a_volume(compute, me):
    id = make(me, size=1, name="data")
    assert HOST not in me.get(f"{V}/volumes/detail", **at("latest")).text
    assert shown(compute.cloud.admin, id)["os-vol-host-attr:host"].startswith(f"{HOST}@")
    snapshot = make(me, "snapshot", volume_id=id)
    assert act(me, id, "os-extend", new_size=3).status_code == 202
    assert becomes(me, id, "available")["size"] == driver(compute).volumes[id].size_gb == 3
    assert act(me, id, "revert", snapshot_id=snapshot, **{"nova0:keep_size": True}).status_code == 202
    becomes(me, id, "available")
    copies = make(me, snapshot_id=snapshot), make(me, source_volid=id)
    assert [shown(me, one)["size"] for one in copies] == [1, 3]
    assert "snapshots" in me.delete(f"{V}/volumes/{id}").json()["badRequest"]["message"]
    assert me.delete(f"{V}/volumes/{id}?cascade=true").status_code == 202
    becomes(me, id, "gone")
    assert shown(me, snapshot, "snapshot")["status"] == "gone" and id not in driver(compute).volumes
    lines = me.get("/nova0/v1/events?after=0&follow=false").text.splitlines()
    events = [json.loads(line[6:]) for line in lines if line.startswith("data: ")]
    ends = [one["event_type"] for one in events if one["payload"]["volume_id"] == id][1::2]
    kinds = ("volume.create", "snapshot.create", "volume.resize", "volume.revert", "snapshot.delete")
    assert ends == [f"{kind}.end" for kind in kinds] and events[-1]["event_type"] == "volume.delete.end"
    assert HOST not in "".join(lines)


@pytest.mark.covers("S342")
def test_others_reach_nothing_of_it(compute, me):
    id, stranger = make(me, size=1), compute.cloud.stranger
    snapshot = make(me, "snapshot", volume_id=id)
    answers = [
        stranger.get(f"{V}/volumes/{id}/metadata"),
        stranger.delete(f"{V}/volumes/{id}?cascade=true"),
        stranger.delete(f"{V}/snapshots/{snapshot}"),
        stranger.post(f"{V}/volumes", {"volume": {"source_volid": id}}),
        stranger.post(f"{V}/volumes", {"volume": {"snapshot_id": snapshot}}),
        stranger.post(f"{V}/snapshots", {"snapshot": {"volume_id": id}}),
        stranger.get(f"{V}/volumes?marker={id}"),
        act(stranger, id, "os-volume_upload_image", image_name="mine"),
    ]
    assert {answer.status_code for answer in answers} == {404}
    assert stranger.get(f"{V}/volumes?all_tenants=1&project_id={me.project_id}").json() == {"volumes": []}
    assert me.delete(f"{V}/volumes/{id}?force=true", **at("3.23")).status_code == 403
    kept = compute.cloud.admin.delete(f"/identity/v3/projects/{me.project_id}")
    assert kept.status_code == 409 and "1 volumes" in kept.text


def test_bad_input_changes_nothing(compute, me):
    id = make(me, size=2)
    large = compute.cloud.store.write(lambda: image_row("large", virtual_size=2**30 + 1))
    for wanted, status in [
        ({}, 400), ({"size": 0}, 400), ({"size": 1, "source_volid": id}, 400), ({"size": 1, "imageRef": large}, 400),
        ({"size": 1, "availability_zone": "moon"}, 400), ({"size": 1, "backup_id": id}, 400),
        ({"size": 1, "volume_type": "none"}, 404), ({"size": 999}, 413),
    ]:  # fmt: skip
        assert me.post(f"{V}/volumes", {"volume": wanted}).status_code == status, wanted
    assert [act(me, id, "os-extend", new_size=size).status_code for size in (1, 2, 1001)] == [400, 400, 413]
    older, _ = make(me, "snapshot", volume_id=id), make(me, "snapshot", volume_id=id)
    assert "not the latest" in act(me, id, "revert", snapshot_id=older).text
    assert [(one["size"], one["status"]) for one in me.get(f"{V}/volumes/detail").json()["volumes"]] == [
        (2, "available")
    ]


def test_lists_are_filtered_sorted_paged_and_counted(me):
    for name, size in (("b", 1), (None, 2), ("ab", 3)):
        make(me, size=size, name=name, metadata={"size": str(size)})

    def names(query):
        return [one["name"] for one in me.get(f"{V}/volumes?{query}", **at("latest")).json()["volumes"]]

    assert names("") == ["ab", None, "b"] and names("sort=name:asc") == [None, "ab", "b"]
    assert names("name~=b&sort=size:asc") == ["b", "ab"] and names("metadata={'size':'1'}") == ["b"]
    assert names("created_at=lt:2001-01-01T00:00:00") == names("bootable=true") == []
    first = me.get(f"{V}/volumes?limit=1&offset=1&with_count=true", **at("3.45")).json()
    assert first["count"] == 3 and names(first["volumes_links"][0]["href"].partition("?")[2]) == ["b"]
    assert [me.get(f"{V}/volumes?colour=red", **at(v)).status_code for v in ("3.30", "3.31")] == [200, 400]
    summary = me.get(f"{V}/volumes/summary", **at("3.36")).json()["volume-summary"]
    assert summary == {"total_count": 3, "total_size": 6, "metadata": {"size": ["1", "2", "3"]}}


def test_metadata_flags_and_type_are_changed(compute, me):
    id = make(me, size=1, metadata={"a": "1"})
    path, admin = f"{V}/volumes/{id}/metadata", compute.cloud.admin
    tag = me.get(path, **at("3.15")).headers["ETag"]
    assert me.post(path, {"metadata": {"b": "2"}}).json() == {"metadata": {"a": "1", "b": "2"}}
    assert me.put(path, {"metadata": {}}, headers=at("3.15")["headers"] | {"If-Match": tag}).status_code == 412
    assert [me.delete(f"{path}/a").status_code for _ in "12"] == [200, 404]
    for name, specs in (("gold", {}), ("elsewhere", {"volume_backend_name": "other"})):
        assert admin.post(f"{V}/types", {"volume_type": {"name": name, "extra_specs": specs}}).ok
    act(me, id, "os-set_bootable", bootable=True), act(me, id, "os-update_readonly_flag", readonly=True)
    act(me, id, "os-set_image_metadata", metadata={"os_distro": "debian"}), act(me, id, "os-retype", new_type="gold")
    assert "can't be migrated" in act(me, id, "os-retype", new_type="elsewhere", migration_policy="on-demand").text
    now = shown(me, id)
    assert (now["bootable"], now["volume_type"], now["metadata"]) == ("true", "gold", {"b": "2", "readonly": "True"})
    assert now["volume_image_metadata"] == {"os_distro": "debian"}


def test_a_volume_becomes_an_image_which_is_kept_while_it_is_read(compute, me):
    controller = compute.cloud.controller
    controller.bus.serve(ImagesAgent(controller))
    id = make(me, size=1, imageRef=compute.image_id)
    answer = act(me, id, "os-volume_upload_image", image_name="copy", disk_format="qcow2")
    image_id = answer.json()["os-volume_upload_image"]["image_id"]
    becomes(me, id, "available")
    image = me.get(f"/image/v2/images/{image_id}").json()
    assert (image["status"], image["os_distro"], image["visibility"]) == ("active", "debian", "private")
    assert not list((compute.cloud.services.state_dir / HOST / "volume-copies").iterdir())
    with pytest.MonkeyPatch.context() as patch:
        fetched = []
        patch.setattr(driver(compute), "reimage", lambda volume, image, check: fetched.append(image.fetch().stat()))
        with held(compute, "reimage") as asked:
            assert act(me, id, "os-reimage", image_id=image_id).status_code == 202 and asked.wait(10)
            assert me.delete(f"/image/v2/images/{image_id}").status_code == 409
        assert becomes(me, id, "available")["volume_image_metadata"]["image_id"] == image_id
    assert fetched and me.delete(f"/image/v2/images/{image_id}").status_code == 204


def test_a_guests_volume_is_not_taken_from_it(compute, me):
    id, cloud = make(me, size=1), compute.cloud
    snapshot = make(me, "snapshot", volume_id=id)
    cloud.store.write(lambda: attachments.complete(attachments.reserve(VolumeRow.known("id", id), id, device="vdb").id))
    assert act(cloud.admin, id, "os-reset_status", status="available").status_code == 202
    assert act(me, id, "revert", snapshot_id=snapshot).status_code == 409
    assert act(me, id, "os-reimage", image_id=compute.image_id).status_code == 409
    assert cloud.admin.delete(f"{V}/volumes/{id}?force=true&cascade=true", **at("3.23")).status_code == 400


def test_a_source_stays_while_it_is_copied_and_a_forced_delete_ends_the_copy(compute, me):
    id = make(me, size=1)
    with held(compute, "create") as asked:
        copy = make(me, until=None, source_volid=id)
        assert asked.wait(10)
        assert [me.delete(f"{V}/volumes/{one}").status_code for one in (id, copy)] == [400, 400]
        assert act(compute.cloud.admin, copy, "os-force_delete").status_code == 202
    becomes(me, copy, "gone")
    assert copy not in driver(compute).volumes and id in driver(compute).volumes


def test_a_volume_is_not_handed_over_while_its_giver_waits_for_a_copy_of_it(compute, me):
    """The copy would have what the taker has written by then."""
    id = make(me, size=1)
    offer = partial(me.post, f"{V}/os-volume-transfer", {"transfer": {"volume_id": id}})
    with held(compute, "create") as asked:
        copy = make(me, until=None, source_volid=id)
        assert asked.wait(10) and offer().status_code == 400
    becomes(me, copy, "available")
    assert offer().status_code == 202


def test_an_upload_names_no_snapshots_and_its_failure_no_controller(compute, me, monkeypatch):
    def full(*words):
        raise storage.StorageFull("no room")

    monkeypatch.setattr(storage, "check_room", full)
    id = make(me, size=1)
    act(me, id, "os-set_image_metadata", metadata={"block_device_mapping": json.dumps([{"volume_id": id}])})
    with held(compute, "copy_out"):
        image_id = act(me, id, "os-volume_upload_image", image_name="x").json()["os-volume_upload_image"]["image_id"]
        image = me.get(f"/image/v2/images/{image_id}").json()
    becomes(me, id, "available")
    [text] = messages(me, id)
    assert "no room" in text and f"on {compute.cloud.controller.bus.host}" not in text
    assert "block_device_mapping" not in image


def test_failures_leave_a_status_and_a_message_without_the_host(compute, me, monkeypatch):
    id = make(me, size=1)
    fails(monkeypatch, compute, "extend", NoSpace("full"))
    act(me, id, "os-extend", new_size=2)
    assert becomes(me, id, "available")["size"] == 1 and "pool is full" in messages(me, id)[0]
    for method in ("copy_out", "create", "snapshot", "delete"):
        fails(monkeypatch, compute, method, VolumeError("/secret/path"))
    image_id = act(me, id, "os-volume_upload_image", image_name="x").json()["os-volume_upload_image"]["image_id"]
    becomes(me, id, "available")
    assert me.get(f"/image/v2/images/{image_id}").status_code == 404
    make(me, "snapshot", "error", volume_id=id)
    broken = make(me, until="error", size=1)
    me.delete(f"{V}/volumes/{broken}")
    becomes(me, broken, "error_deleting")
    texts = messages(me, broken)
    assert len(texts) == 2 and not any(word in "".join(texts) for word in (HOST, "secret"))


def test_a_snapshot_whose_deletion_has_failed_is_deleted_with_its_volume(compute, me, monkeypatch):
    snapshot = make(me, "snapshot", volume_id=(id := make(me, size=1)))
    with monkeypatch.context() as patch:
        fails(patch, compute, "delete_snapshot", VolumeError("busy"))
        me.delete(f"{V}/snapshots/{snapshot}")
        becomes(me, snapshot, "error_deleting", "snapshot")
    assert me.delete(f"{V}/volumes/{id}?cascade=true").status_code == 202
    becomes(me, id, "gone")
    assert shown(me, snapshot, "snapshot")["status"] == "gone"


def test_work_outlasts_a_restart_of_controller_and_host(compute, me):
    with held(compute, "create") as asked:
        id = make(me, until=None, size=1)
        assert asked.wait(10)
        with compute.cloud.controller.engine.paused(), compute.away():
            assert shown(me, id)["status"] == "creating"
    becomes(me, id, "available")
    assert id in driver(compute).volumes


def test_a_store_that_is_behind_the_host_catches_up(compute, me):
    id = make(me, size=1)
    for _ in "123":
        make(me, "snapshot", volume_id=id)
    compute.cloud.store.write(lambda: VolumeRow.change({"id": id}, generation=1))
    make(me, "snapshot", volume_id=id)


@pytest.mark.parametrize("how", ["revert", "reimage"])
def test_a_restored_store_does_not_write_over_a_volume_once_more(compute, me, monkeypatch, how):
    """Its backup was made while that was under way, and the volume has been used since."""
    id, store, done = make(me, size=1), compute.cloud.store, []
    snapshot = make(me, "snapshot", volume_id=id)
    action, body = (
        ("revert", {"snapshot_id": snapshot}) if how == "revert" else ("os-reimage", {"image_id": compute.image_id})
    )
    monkeypatch.setattr(driver(compute), how, lambda *words: done.append(how))

    def once_more():
        assert act(me, id, action, **body).status_code == 202
        becomes(me, id, "available")

    once_more()
    backup = store.read(lambda: VolumeRow.known("id", id).generation)
    once_more()
    store.write(lambda: VolumeRow.change({"id": id}, generation=backup))
    once_more()  # what is asked after the restore is done

    def restore():
        first = OperationRow.where("subject = ? AND kind = ? ORDER BY id", id, f"volume.{how}")[0]
        VolumeRow.change({"id": id}, generation=backup, status="reverting" if how == "revert" else "downloading")
        OperationRow.change({"uuid": first.uuid}, state="ready", step="act", attempt=9, finished_at=None)
        signals.work_recorded()

    store.write(restore)
    wait_until(lambda: shown(me, id)["status"] in ("available", "error"))
    assert len(done) == 3 and "restored" in messages(me, id)[0]


def test_a_dead_host_ends_work_and_removes_what_was_deleted_when_it_returns(compute, me, monkeypatch):
    monkeypatch.setattr("nova0.controller.volume.operations.base.ASK_S", 0)
    doomed, kept = make(me, size=1), make(me, size=1)
    CONF.set_override("host_timeout", 0, "volume")
    try:
        with compute.away():
            me.delete(f"{V}/volumes/{doomed}")
            becomes(me, doomed, "gone")
            snapshot = make(me, "snapshot", "error", volume_id=kept)
            assert "is unreachable" in messages(me, snapshot)[0]
    finally:
        CONF.clear_override("host_timeout", "volume")
    owed = OperationRow.select().where(OperationRow.subject == doomed, OperationRow.state.in_(UNFINISHED))
    wait_until(lambda: not compute.cloud.store.read(owed.exists))
    assert doomed not in driver(compute).volumes and kept in driver(compute).volumes
