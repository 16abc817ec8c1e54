"""Volumes on servers: attached, detached, taken along, and never within reach of a host that is not to run them."""

from __future__ import annotations

import os
from functools import partial
from uuid import uuid4

import pytest
from msgspec.structs import replace

from nova0.controller.volume.scheduler import pools
from nova0.controller.volume.tables import VolumeAttachmentRow, VolumeExportRow, VolumeRow
from nova0.objects.errors import InstanceNotFound, VolumeError
from nova0.objects.metadata import openstack_meta_data
from tests.operations import checker
from tests.operations.cases import CASES, LIVE, OPTIONS
from tests.operations.client import HOST
from tests.operations.world import CONTROLLER, HOSTS
from tests.waiting import wait_until


def apart(world, **more):
    """A volume, its host, and a server with it on the first of the two others."""
    volume = world.new_volume(**more)
    [(keeper,)] = world.sql("SELECT host FROM volume WHERE id = ?", volume)
    others = [host for host in HOSTS if host != keeper]
    server = world.boot(host=others[0])
    attach(world, server, volume)
    return volume, keeper, server, others


def attach(world, server, volume, **more):
    asked = world.attach_volume(server, volume, **more)
    world.wait_idle()
    assert (asked.status, world.outcome(asked), world.volume(volume)["status"]) == (200, ("done", None), "in-use")
    return asked.body["volumeAttachment"]


def detach(world, server, volume):
    asked = world.detach_volume(server, volume)
    assert asked.status == 202, asked
    wait_until(lambda: world.outcome(asked)[0] in ("done", "failed"))
    return world.outcome(asked)


def in_guest(world, server):
    return sorted(world.guests(world.show(server)[HOST])[server]["volumes"].values())


def test_a_server_starts_although_the_host_of_its_volume_restarts_during_the_export(world, monkeypatch):
    _, keeper, server, _ = apart(world)
    world.do(server, "os-stop")
    crashing = world.machines[keeper]
    monkeypatch.setattr(crashing.volumes, "set_exports", lambda *_: world.crash(keeper, True))
    assert world.do(server, "os-start")["status"] == "ACTIVE"
    assert world.machines[keeper] is not crashing


def cinder(world, method, path, body=None, version="3.71"):
    headers = {"OpenStack-API-Version": f"volume {version}"}
    return world.session.request(method, f"{world.url}/volume/v3{path}", json=body, headers=headers)


@pytest.mark.covers("S094")
def test_it_is_attached_shown_as_each_microversion_says_and_detached(world):
    server, volume = world.boot(), world.new_volume()
    path = f"/v2.1/servers/{server}/os-volume_attachments"
    first = {"id": volume, "volumeId": volume, "serverId": server, "device": "/dev/vdb"}
    assert attach(world, server, volume, tag="data", device="/dev/sdx") == first | {
        "tag": "data",
        "delete_on_termination": False,
    }
    assert world.request("GET", path, version="2.1").json() == {"volumeAttachments": [first]}
    shown = world.request("GET", f"{path}/{volume}", version="2.89").json()["volumeAttachment"]
    [seen] = world.volume(volume)["attachments"]
    assert "id" not in shown and (seen["attachment_id"], seen["server_id"]) == (shown["attachment_id"], server)
    assert (in_guest(world, server), world.exports()) == ([volume], [(volume, world.show(server)[HOST])])
    [device] = openstack_meta_data(world.record(server), "latest")["devices"]
    assert (device["type"], device["serial"], device["tags"]) == ("disk", volume, ["data"])

    def put(version="2.85", **given):
        return world.request("PUT", f"{path}/{volume}", {"volumeAttachment": {"volumeId": volume} | given}, version)

    assert put(delete_on_termination=True).status_code == 202
    assert world.show(server)["os-extended-volumes:volumes_attached"] == [{"id": volume, "delete_on_termination": True}]
    assert put(device="/dev/vdc").status_code == 400
    assert put(volumeId=server).status_code == 400
    assert detach(world, server, volume) == ("done", None)
    assert (world.volume(volume)["status"], in_guest(world, server), world.exports()) == ("available", [], [])
    assert world.request("GET", f"{path}/{volume}").status_code == world.detach_volume(server, volume).status == 404
    assert world.attach_volume(server, volume, "2.101").status == 202


def test_what_cannot_be_attached_or_detached_is_refused(world):
    volume, _, server, _ = apart(world)
    other = world.boot()
    assert world.attach_volume(other, volume).status == world.attach_volume(server, volume).status == 400
    assert world.attach_volume(other, server).status == 404
    stranger = world.users.as_user("demo", "demo")
    world.store.write(lambda: VolumeRow.change({"id": volume}, project_id="theirs"))
    body = {"volumeAttachment": {"volumeId": volume}}
    assert stranger.post(f"/v2.1/servers/{other}/os-volume_attachments", body).status_code == 404
    world.do(server, "pause")
    assert "unpause" in str(world.detach_volume(server, volume).body)
    world.do(other, "suspend")
    spare = world.new_volume()
    assert (world.attach_volume(other, spare).status, world.volume(spare)["status"]) == (409, "available")


def test_a_guest_that_does_not_let_go_keeps_it_and_one_that_does_not_take_it_leaves_it_free(world, option):
    volume, _, server, _ = apart(world)
    option("fail", {"detach_volume": "*", "attach_volume": "*"}, "fake")
    assert detach(world, server, volume)[0] == "failed"
    spare = world.new_volume()
    world.attach_volume(server, spare)
    world.wait_idle()
    assert [world.volume(one)["status"] for one in (volume, spare)] == ["in-use", "available"]
    assert in_guest(world, server) == [volume] == [one for one, _ in world.exports()]


@pytest.mark.parametrize(
    "names",
    [
        ("hard-reboot", "stop", "start", "suspend", "resume", "rescue", "unrescue", "rebuild", "snapshot"),
        ("resize", "confirm", "migrate", "revert", "live", "shelve", "offload", "unshelve", "evacuate"),
    ],
)
def test_it_goes_with_its_server_through_every_operation(world, option, names):
    for setting in OPTIONS.items():
        option(*setting)
    volume, _, server, _ = apart(world)
    for name in names:
        asked = CASES[name].ask(world, server)
        shown = world.rested(server)
        assert (name, world.outcome(asked), shown["status"]) == (name, ("done", None), CASES[name].ends)
        assert world.exports() == ([(volume, shown[HOST])] if shown[HOST] else []), name
        assert world.volume(volume)["status"] == "in-use"
        checker.settle(world)


def test_stopped_and_shelved_servers_take_and_give_volumes(world):
    volume, _, server, _ = apart(world)
    second = world.new_volume()
    world.do(server, "os-stop")
    assert attach(world, server, second)["device"] == "/dev/vdc"
    assert world.do(server, "shelve")["status"] == "SHELVED_OFFLOADED"
    assert world.attach_volume(server, second, "2.19").status == 409
    assert detach(world, server, volume) == ("done", None)
    third = world.new_volume()
    assert (attach(world, server, third)["device"], world.exports()) == ("/dev/vdb", [])
    world.do(server, "unshelve")
    assert in_guest(world, server) == sorted([second, third])


def test_only_the_two_ends_of_a_live_migration_have_it_at_once(world):
    volume, keeper, server, (source, target) = apart(world)
    [(attachment,)] = world.sql("SELECT id FROM volume_attachment")
    for host in (keeper, target):
        with pytest.raises(InstanceNotFound):
            world.machines[host].conductor().volume_connection(server, attachment)
    with pytest.raises(VolumeError):  # by way of a server that it has
        world.machines[target].conductor().volume_connection(world.boot(host=target), attachment)
    with world.held("begin_outgoing") as reached:
        world.act(server, "os-migrateLive", LIVE | {"host": target})
        reached()
        assert sorted(world.exports()) == [(volume, source), (volume, target)]
        world.apart.add(target)
    assert (world.rested(server)[HOST], world.exports()) == (source, [(volume, source)])


def test_the_target_of_a_live_migration_gets_no_export_during_the_rollback(world, option):
    _, _, server, (_, target) = apart(world)
    [(attachment,)] = world.sql("SELECT id FROM volume_attachment")
    option("fail", {"define": "*"}, "fake")
    with world.held("drop_disk") as reached:
        world.act(server, "os-migrateLive", LIVE | {"host": target})
        reached()
        with pytest.raises(InstanceNotFound):
            world.machines[target].conductor().volume_connection(server, attachment)


@pytest.mark.parametrize("how", ["detach", "delete", "evacuate"])
def test_a_host_that_is_cut_off_loses_its_export(world, how):
    volume, _, server, (source, target) = apart(world)
    world.crash(source, returns=False)
    if how == "evacuate":
        world.fence(source)
        world.do(server, "evacuate", {"host": target})
        assert world.exports() == []  # it stays stopped
        world.do(server, "os-start")
    else:
        if how == "detach":
            assert detach(world, server, volume) == ("done", None)
        else:
            world.act(server, "forceDelete")
        wait_until(lambda: world.volume(volume)["status"] == "available")
        assert world.exports() == []
        other = world.create(host=target).server
        wait_until(lambda: world.show(other)["status"] == "ACTIVE")
        world.attach_volume(other, volume)
        wait_until(lambda: world.volume(volume)["status"] == "in-use")
    assert world.exports() == [(volume, target)]


def test_a_volume_that_is_being_detached_does_not_go_with_its_server(world):
    server, volume = world.boot(), world.new_volume()
    attach(world, server, volume, delete_on_termination=True)
    with world.held("change_volumes") as reached:
        asked = world.detach_volume(server, volume)
        reached()
        assert (asked.status, world.act(server, "forceDelete").status) == (202, 202)
        wait_until(lambda: world.sql("SELECT 1 FROM operation WHERE request_id = ? AND cancel <> ''", asked.request_id))
    assert (world.rested(server)["status"], world.volume(volume)["status"]) == ("gone", "available")


def test_an_evicted_host_loses_its_exports(world, monkeypatch):
    volume, _, server, (host, _) = apart(world)
    [(reported,)] = world.sql("SELECT updated_at FROM host WHERE host = ?", host)
    for evicted, left in ((reported - 3600, [(volume, host)]), (reported, [])):  # the first: it has long been back
        monkeypatch.setattr(world.conductor.controller.bus, "evicted_hosts", partial(dict, {host: ("why", evicted)}))
        world.conductor.close_volume_exports()
        assert world.exports() == left
    monkeypatch.undo()
    world.do(server, "reboot", {"type": "HARD"})  # it has joined again
    assert world.exports() == [(volume, host)]


def test_a_store_in_doubt_takes_no_volume_from_a_guest_that_it_does_not_know_of(world, monkeypatch):
    volume, keeper, server, (host, _) = apart(world)
    attachment, export = (world.store.read(table.get) for table in (VolumeAttachmentRow, VolumeExportRow))

    def restore():
        attachment.delete_instance()
        export.delete_instance()
        VolumeRow.change({"id": volume}, status="available", generation=1)

    world.store.write(restore)
    monkeypatch.setattr(world.machines[keeper].bus, "store_mismatch", lambda: "it is older")
    assert cinder(world, "POST", f"/volumes/{volume}/action", {"os-extend": {"new_size": 2}}).status_code == 202
    world.wait_idle()
    shown, exports = world.volume(volume), world.exports()
    monkeypatch.undo()
    world.store.write(lambda: [row.save(force_insert=True) for row in (attachment, export)])
    world.do(server, "forceDelete")
    assert (exports, shown["status"], shown["size"]) == ([(volume, host)], "available", 1)


def test_a_silent_keeper_owes_the_close_and_nobody_gets_the_volume_before_it(world):
    volume, keeper, server, (_, target) = apart(world)
    other = world.boot(host=target)
    world.crash(keeper, returns=False)
    assert detach(world, server, volume) == ("done", None)
    asked = world.attach_volume(other, volume)
    world.wait_idle()
    state, error = world.outcome(asked)
    assert state == "failed" and "is unreachable" in error and keeper not in error
    assert (world.volume(volume)["status"], in_guest(world, other)) == ("available", [])
    world.heal()
    world.compare()
    assert world.exports() == []


@pytest.mark.parametrize("kind", ["SOFT", "HARD"])
def test_a_reboot_is_refused_while_the_host_of_a_volume_is_down(world, kind):
    volume, keeper, server, (host, _) = apart(world)
    world.crash(keeper, returns=False)
    wait_until(lambda: world.conductor.controller.liveness.is_down(keeper))
    world.refused(server, "reboot", {"type": kind}, 409, f"the host of volume {volume} is unreachable")
    assert world.guests(host)[server]["boots"] == 1
    world.heal()
    assert world.do(server, "reboot", {"type": kind})["status"] == "ACTIVE"


@pytest.mark.parametrize("reason", ["fenced", "shared pool"])
def test_a_reboot_is_not_refused_for_a_volume_host_that_is_lost_or_serves_no_data(world, monkeypatch, reason):
    _, keeper, server, _ = apart(world)
    world.crash(keeper, returns=False)
    wait_until(lambda: world.conductor.controller.liveness.is_down(keeper))
    if reason == "fenced":
        world.fence(keeper)
    else:
        checked = pools._checked
        monkeypatch.setattr(
            pools, "_checked", lambda found: [replace(one, shared=str(uuid4())) for one in checked(found)]
        )
    assert world.do(server, "reboot", {"type": "SOFT"})["status"] == "ACTIVE"
    world.heal()
    world.fence(keeper, False)


def test_a_connector_that_is_gone_is_made_again_and_its_guest_goes_on(world):
    _, _, server, (host, _) = apart(world)
    machine = world.machines[host]
    [attachment] = machine.connectors.connected()
    machine.connectors.disconnect(attachment)
    machine.driver.starve(server)
    machine.upkeep.look()
    assert (machine.connectors.connected(), world.guests(host)[server]["power"]) == ([attachment], 1)


@pytest.mark.covers("S385")
def test_a_multiattach_volume_has_an_export_for_each_server_and_goes_with_the_last(world):
    kind = {"name": "shared", "extra_specs": {"multiattach": "<is> True"}}
    assert cinder(world, "POST", "/types", {"volume_type": kind}).ok
    volume, one, two = world.new_volume(volume_type="shared"), world.boot(host="lab1"), world.boot(host="lab2")
    assert world.attach_volume(one, volume, "2.59").status == 400
    for server in (one, two):
        attach(world, server, volume, delete_on_termination=True)
    assert sorted(world.exports()) == [(volume, "lab1"), (volume, "lab2")] and world.record(one).volumes[0].multiattach
    world.do(one, "forceDelete")
    assert (world.volume(volume)["status"], world.exports()) == ("in-use", [(volume, "lab2")])
    world.do(two, "forceDelete")
    assert world.volume(volume)["status"] == "gone"


def test_the_block_storage_api_takes_nothing_from_a_guest(world):
    volume, _, server, _ = apart(world)
    [shown] = cinder(world, "GET", f"/attachments/detail?instance_id={server}").json()["attachments"]
    [(name,)] = world.sql("SELECT name FROM volume_export")
    assert shown["status"] == "attached" and name not in str(shown) and "lab" not in str(shown)
    path = f"/attachments/{shown['id']}"
    answers = [cinder(world, "DELETE", path), cinder(world, "PUT", path, {"attachment": {"connector": {}}})]
    for action in ("os-detach", "os-force_detach", "os-begin_detaching"):
        answers.append(cinder(world, "POST", f"/volumes/{volume}/action", {action: {}}))
    assert {answer.status_code for answer in answers} == {409}
    assert cinder(world, "POST", "/attachments", {"attachment": {"volume_uuid": volume}}).status_code == 400


def test_what_clients_note_in_the_block_storage_api_holds_a_volume_and_opens_nothing(world):
    volume, server = world.new_volume(), world.boot()

    def after(answer):
        assert answer.ok, answer.text
        return world.volume(volume)["status"]

    def act(name, body=None):
        return after(cinder(world, "POST", f"/volumes/{volume}/action", {name: body or {}}))

    made = cinder(world, "POST", "/attachments", {"attachment": {"volume_uuid": volume, "instance_uuid": server}})
    id = made.json()["attachment"]["id"]
    assert after(made) == "reserved" and world.attach_volume(server, volume).status == 400
    assert (
        after(cinder(world, "PUT", f"/attachments/{id}", {"attachment": {"connector": {"host": "h"}}})) == "attaching"
    )
    assert after(cinder(world, "POST", f"/attachments/{id}/action", {"os-complete": None})) == "in-use"
    with pytest.raises(VolumeError):
        world.machines[world.show(server)[HOST]].conductor().volume_connection(server, id)
    assert world.do(server, "reboot", {"type": "HARD"})["os-extended-volumes:volumes_attached"] == []
    assert after(cinder(world, "DELETE", f"/attachments/{id}")) == "available"
    assert [act(name) for name in ("os-reserve", "os-unreserve", "os-reserve")] == [
        "attaching",
        "available",
        "attaching",
    ]
    assert act("os-attach", {"instance_uuid": server, "mountpoint": "/dev/vdc"}) == "in-use"
    assert [one["device"] for one in world.volume(volume)["attachments"]] == ["/dev/vdc"]
    steps = ("os-begin_detaching", "os-roll_detaching", "os-detach")
    assert [act(name) for name in steps] == ["detaching", "in-use", "available"]


def test_a_call_that_copies_a_volume_has_no_30_minute_deadline(world, monkeypatch):
    bus, deadlines = world.machines[CONTROLLER].bus, []
    stub = bus.stub
    monkeypatch.setattr(bus, "stub", lambda *a, **k: deadlines.append(k.get("timeout_s") or 0) or stub(*a, **k))
    world.new_volume()
    assert max(deadlines) > 1800


def test_a_running_host_forgets_the_volumes_that_were_deleted_long_ago(world):
    old, recent, kept = (world.new_volume() for _ in range(3))
    for id in (old, recent):
        world.request("DELETE", f"/volume/v3/volumes/{id}")
    world.wait_idle()

    def files(id):
        return list(world.controller_dir.glob(f"*/volume-records/{id}.json"))

    for file in files(old) + files(kept):
        os.utime(file, (0, 0))
    hosts = [world.machines[name].volumes for name in world.host_dirs]
    for volumes in hosts:
        volumes.finish_deletes()
    assert [len(files(id)) for id in (old, recent, kept)] == [0, 1, 1]
    assert not any(volumes.records.get(old) for volumes in hosts)
    assert any(kept in volumes.drivers["fake"].volumes for volumes in hosts)
