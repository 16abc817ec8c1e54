"""What can be done to a server: actions, their states and races, properties, tags, history."""

import gevent
import pytest
from compute_cloud import FAILS
from compute_oracle import check
from gevent.event import Event

from nova0.controller.api.microversion import MAXIMUM
from nova0.controller.conductor import instance_actions
from nova0.controller.db.compute_tables import ActionRow
from nova0.objects.errors import InstanceNotFound, NotSupported
from tests.waiting import wait_until

HIGHEST = str(MAXIMUM)


def asked(cloud, server):
    """What was asked of it, newest first."""
    listed = cloud.demo.get(f"/v2.1/servers/{server}/os-instance-actions", version=HIGHEST).json()["instanceActions"]
    return [one["action"] for one in listed]


@pytest.fixture
def server(cloud, compute):
    uuid = compute.boot("acted")
    yield uuid
    cloud.as_user("admin", "demo").delete(f"/v2.1/servers/{uuid}")
    compute.wait(uuid, "gone")


@pytest.mark.covers("S079", "S278")
@pytest.mark.parametrize("version", ["2.1", HIGHEST])
@pytest.mark.quick
def test_stop_start_pause_unpause_and_both_reboots(compute, server, version):
    for action, value, status in (
        ("os-stop", None, "SHUTOFF"),
        ("os-start", None, "ACTIVE"),
        ("pause", None, "PAUSED"),
        ("unpause", None, "ACTIVE"),
        ("reboot", {"type": "SOFT"}, "ACTIVE"),
        ("reboot", {"type": "HARD"}, "ACTIVE"),
    ):
        answer = compute.act(server, action, value, version=version)
        assert answer.status_code == 202, answer.text
        assert not answer.content
        compute.wait(server, status)


@pytest.mark.covers("S079", "S281")
def test_an_action_is_refused_where_the_state_does_not_allow_it(cloud, compute, server):
    answer = compute.act(server, "os-start")
    assert answer.status_code == 409
    message = answer.json()["conflictingRequest"]["message"]
    assert message == f"Cannot 'start' instance {server} while it is in vm_state active"
    assert compute.act(server, "unpause").status_code == 409
    with compute.held("shut_down"):
        assert compute.act(server, "os-stop").status_code == 202
        again = compute.act(server, "os-stop")
        assert again.status_code == 409
        assert "task_state powering-off" in again.json()["conflictingRequest"]["message"]
    compute.wait(server, "SHUTOFF")
    assert compute.act(server, "reboot", {"type": "SOFT"}).status_code == 409
    assert compute.act(server, "reboot", {"type": "HARD"}).status_code == 202
    compute.wait(server, "ACTIVE")


def test_malformed_actions_name_what_is_wrong(cloud, compute, server):
    path = f"/v2.1/servers/{server}/action"
    assert cloud.demo.post(path, {}).status_code == 400
    assert cloud.demo.post(path, {"os-stop": None, "os-start": None}).status_code == 400
    assert "dance" in cloud.demo.post(path, {"dance": None}).json()["badRequest"]["message"]
    assert "type" in compute.act(server, "reboot", {"type": "WARM"}).json()["badRequest"]["message"]
    assert compute.act("6d0d60e4-6b4b-4ef8-9d1e-b8a2ab0ff3a6", "os-stop").status_code == 404


@pytest.mark.covers("S079")
def test_of_a_hundred_stops_at_once_one_passes(cloud, compute, server):
    with compute.held("shut_down"):
        answers = [gevent.spawn(compute.act, server, "os-stop") for _ in range(100)]
        codes = sorted(one.get().status_code for one in answers)
        assert codes == [202] + [409] * 99
    compute.wait(server, "SHUTOFF")
    assert asked(cloud, server) == ["stop", "create"]


@pytest.mark.covers("S397")
def test_of_a_hundred_deletes_at_once_all_are_content_and_one_works(cloud, compute):
    with compute.held("define") as begun:
        uuid = compute.boot("doomed", wait=False)
        assert begun.wait(30)
        answers = [gevent.spawn(cloud.demo.delete, f"/v2.1/servers/{uuid}") for _ in range(100)]
        assert {one.get().status_code for one in answers} == {204}
    compute.wait(uuid, "gone")
    assert asked(cloud, uuid) == ["delete", "create"]
    assert cloud.demo.delete(f"/v2.1/servers/{uuid}").status_code == 404


@pytest.mark.covers("S079")
@pytest.mark.parametrize("version", ["2.1", "2.73", HIGHEST])
def test_a_lock_holds_its_owner_until_it_is_opened(cloud, compute, server, version):
    reason = {"locked_reason": "do not touch"} if version != "2.1" else None
    assert compute.act(server, "lock", reason, version=version).status_code == 202
    answer = compute.act(server, "os-stop")
    assert (answer.status_code, "locked" in answer.text) == (409, True)
    assert cloud.demo.delete(f"/v2.1/servers/{server}").status_code == 409
    shown = cloud.demo.get(f"/v2.1/servers/{server}", version=HIGHEST).json()["server"]
    assert (shown["locked"], shown["locked_reason"]) == (True, reason and "do not touch")
    assert compute.act(server, "unlock", version=version).status_code == 202
    assert compute.act(server, "os-stop").status_code == 202
    compute.wait(server, "SHUTOFF")


def test_an_admins_lock_is_not_the_owners_to_open(cloud, compute, server):
    assert compute.act(server, "lock", http=cloud.admin).status_code == 202
    assert compute.act(server, "unlock").status_code == 403
    assert compute.act(server, "unlock", http=cloud.admin).status_code == 202


def test_only_an_admin_resets_states(cloud, compute, server):
    assert compute.act(server, "os-resetState", {"state": "error"}).status_code == 403
    assert compute.act(server, "os-resetState", {"state": "error"}, http=cloud.admin).status_code == 202
    assert compute.wait(server, "ERROR")["OS-EXT-STS:vm_state"] == "error"
    assert compute.act(server, "os-resetState", {"state": "active"}, http=cloud.admin).status_code == 202
    assert compute.act(server, "os-resetState", {"state": "purple"}, http=cloud.admin).status_code == 400


@pytest.mark.covers("S238")
def test_the_console_log_comes_from_the_host(cloud, compute, server, monkeypatch):
    monkeypatch.setattr(compute.host.driver, "console_log", lambda uuid, most: b"one\ntwo\nthree\x00\n"[-most:])
    told = lambda **value: check(  # noqa: E731
        "servers", "get_console_output", "2.1", compute.act(server, "os-getConsoleOutput", value)
    )["output"]
    assert told() == "one\ntwo\nthree\n"
    assert told(length=4) == "one\ntwo\nthree\n", "what follows the last newline counts as a line"
    assert told(length=3) == "two\nthree\n"
    assert told(length="2") == "three\n"
    assert told(length=1) == told(length=0) == ""
    assert told(length=100) == told(length=-1) == told(length=None) == told()
    assert compute.act(server, "os-getConsoleOutput", {"length": "some"}).status_code == 400
    for error, code in ((InstanceNotFound(), 404), (NotSupported("no log"), 501)):

        def fails(*_, error=error):
            raise error

        monkeypatch.setattr(compute.host.driver, "console_log", fails)
        answer = compute.act(server, "os-getConsoleOutput", {})
        assert (answer.status_code, "Traceback" in answer.text) == (code, False)
    with compute.away():
        answer = compute.act(server, "os-getConsoleOutput", {})
        assert (answer.status_code, "Traceback" in answer.text) == (503, False)


@pytest.mark.covers("S176")
def test_properties_are_merged_replaced_shown_and_deleted(cloud, compute, server):
    path, http = f"/v2.1/servers/{server}/metadata", cloud.demo
    check("servers", "set_server_metadata", "2.1", http.put(path, {"metadata": {"a": "1", "b": "2"}}))
    merged = check("servers", "update_server_metadata", "2.1", http.post(path, {"metadata": {"b": "3", "c": "4"}}))
    assert merged["metadata"] == {"a": "1", "b": "3", "c": "4"}
    item = check("servers", "set_show_server_metadata_item", "2.1", http.put(path + "/a", {"meta": {"a": "9"}}))
    assert item["meta"] == {"a": "9"}
    assert check("servers", "set_show_server_metadata_item", "2.1", http.get(path + "/a")) == item
    check("servers", "delete_server_metadata_item", "2.1", http.delete(path + "/a"))
    listed = check("servers", "list_server_metadata", "2.1", http.get(path))
    assert listed["metadata"] == {"b": "3", "c": "4"}
    assert http.delete(path + "/a").status_code == 404
    assert http.put(path + "/x", {"meta": {"y": "1"}}).status_code == 400
    assert http.post(path, {"metadata": {"": "1"}}).status_code == 400
    assert http.post(path, {"metadata": {f"k{n}": "v" for n in range(129)}}).status_code == 403
    assert http.get(path).json()["metadata"] == {"b": "3", "c": "4"}
    wait_until(lambda: compute.told(server).metadata == {"b": "3", "c": "4"})


def test_a_delayed_metadata_update_does_not_overwrite_a_later_one(cloud, compute, server, monkeypatch):
    read, delayed, go, senders = cloud.store.read, Event(), Event(), []

    def delay_the_first_snapshot(closure):
        result = read(closure)
        if "Guests._describe" in getattr(closure, "__qualname__", ""):
            senders.append(gevent.getcurrent())
            if result[1].metadata == {"n": "1"}:
                delayed.set()
                go.wait()
        return result

    monkeypatch.setattr(cloud.store, "read", delay_the_first_snapshot)
    for number in "12":
        assert cloud.demo.put(f"/v2.1/servers/{server}/metadata", {"metadata": {"n": number}}).ok
        wait_until(delayed.is_set)
    assert cloud.demo.get(f"/v2.1/servers/{server}/metadata").json()["metadata"] == {"n": "2"}
    wait_until(lambda: sum(not one.dead for one in set(senders)) == 1)
    go.set()
    wait_until(lambda: all(one.dead for one in senders))
    assert compute.told(server).metadata == {"n": "2"}


@pytest.mark.covers("S395")
def test_tags_are_put_found_and_removed(cloud, compute, server):
    path, http = f"/v2.1/servers/{server}/tags", cloud.demo
    assert http.get(path, version="2.25").status_code == 404
    check("servers", "update_all_tags", HIGHEST, http.put(path, {"tags": ["red", "blue"]}, version=HIGHEST))
    assert http.put(path + "/green", version="2.26").status_code == 201
    assert http.put(path + "/green", version="2.26").status_code == 204
    assert http.get(path + "/green", version="2.26").status_code == 204
    listed = check("servers", "list_tags", HIGHEST, http.get(path, version=HIGHEST))
    assert listed["tags"] == ["blue", "green", "red"]
    found = lambda query: len(http.get(f"/v2.1/servers?{query}", version="2.26").json()["servers"])  # noqa: E731
    assert (found("tags=red,blue"), found("tags=red,no"), found("tags-any=red,no")) == (1, 0, 1)
    assert http.delete(path + "/green", version="2.26").status_code == 204
    assert http.delete(path + "/green", version="2.26").status_code == 404
    assert http.put(path, {"tags": ["a/b"]}, version="2.26").status_code == 400
    assert http.put(path, {"tags": [str(n) for n in range(51)]}, version="2.26").status_code == 400
    assert http.delete(path, version="2.26").status_code == 204
    assert http.get(path, version="2.26").json()["tags"] == []
    uuid = compute.boot("tagged", version="2.52", tags=["one", "two"])
    assert http.get(f"/v2.1/servers/{uuid}", version="2.26").json()["server"]["tags"] == ["one", "two"]
    http.delete(f"/v2.1/servers/{uuid}")


@pytest.mark.covers("S173", "S174", "S069", "S362")
@pytest.mark.parametrize("version", ["2.1", "2.51", "2.58", "2.62", HIGHEST])
def test_every_action_leaves_its_record_and_steps(cloud, compute, server, version):
    for action, status in (("os-stop", "SHUTOFF"), ("os-start", "ACTIVE")):
        compute.act(server, action)
        compute.wait(server, status)
    path = f"/v2.1/servers/{server}/os-instance-actions"
    listed = check("servers", "list_instance_actions", version, cloud.demo.get(path, version=version))
    assert [one["action"] for one in listed["instanceActions"]] == ["start", "stop", "create"]
    request_id = listed["instanceActions"][1]["request_id"]
    for http in (cloud.demo, cloud.admin):
        answer = http.get(f"{path}/{request_id}", version=version)
        shown = check("servers", "show_instance_action", version, answer)["instanceAction"]
        [event] = shown["events"]
        assert (event["event"], event["result"]) == ("compute_stop_instance", "Success")
        assert ("host" in event) is (http is cloud.admin and int(version[2:]) >= 62)
    assert cloud.demo.get(path + "/req-none", version=version).status_code == 404
    if int(version[2:]) >= 58:
        page = cloud.demo.get(path + "?limit=1", version=version).json()
        assert [one["action"] for one in page["instanceActions"]] == ["start"]
        assert page["links"][0]["rel"] == "next"
        rest = cloud.demo.get(f"{path}?marker={page['instanceActions'][0]['request_id']}", version=version).json()
        assert len(rest["instanceActions"]) == 2


@pytest.mark.covers("S173")
def test_actions_changed_by_the_second(cloud, compute, server):
    path = f"/v2.1/servers/{server}/os-instance-actions"
    cloud.store.write(
        lambda: ActionRow.update(updated_at=1750000000.75).where(ActionRow.instance_uuid == server).execute()
    )
    for query, found in (
        ("changes-before=2025-06-15T15:06:40", 1),
        ("changes-since=2025-06-15T15:06:40&changes-before=2025-06-15T15:06:40", 1),
        ("changes-before=2025-06-15T15:06:39", 0),
        ("changes-since=2025-06-15T15:06:41", 0),
    ):
        assert len(cloud.demo.get(f"{path}?{query}", version="2.66").json()["instanceActions"]) == found, query


def test_of_locks_and_unlocks_without_end_the_newest_are_kept(cloud, compute, monkeypatch):
    monkeypatch.setattr(instance_actions, "KEPT_ALIKE", 3)
    uuid = compute.boot("locked")
    for _ in range(5):
        compute.act(uuid, "lock")
        compute.act(uuid, "unlock")
    assert asked(cloud, uuid) == ["unlock", "lock"] * 3 + ["create"]
    cloud.demo.delete(f"/v2.1/servers/{uuid}")


@pytest.mark.covers("S173")
def test_actions_of_deleted_servers_show_from_2_21(cloud, compute):
    uuid = compute.boot("past")
    cloud.demo.delete(f"/v2.1/servers/{uuid}")
    compute.wait(uuid, "gone")
    path = f"/v2.1/servers/{uuid}/os-instance-actions"
    assert cloud.demo.get(path, version="2.20").status_code == 404
    assert cloud.demo.get(path, version="2.21").json()["instanceActions"][0]["action"] == "delete"


@pytest.mark.covers("S184")
def test_security_groups_go_onto_every_port_and_off_again(cloud, compute):
    group = cloud.demo.post("/network/v2.0/security-groups", {"security_group": {"name": "extra"}})
    assert group.status_code == 201, group.text
    uuid = compute.boot("grouped", networks=[{"uuid": compute.network_id}])
    port = cloud.demo.get(f"/network/v2.0/ports?device_id={uuid}").json()["ports"][0]
    carried = compute.host.networks.carried
    before = carried()[compute.network_id]
    assert compute.act(uuid, "addSecurityGroup", {"name": "extra"}).status_code == 202
    wait_until(lambda: carried()[compute.network_id] > before)  # the host has the new rules
    for name in ("extra", "renamed", "extra"):
        path = f"/network/v2.0/security-groups/{group.json()['security_group']['id']}"
        assert cloud.demo.put(path, {"security_group": {"name": name}}).status_code == 200
        wait_until(lambda name=name: name in compute.told(uuid).security_groups)
    for wanted in (port["security_groups"], [*port["security_groups"], group.json()["security_group"]["id"]]):
        body = {"port": {"security_groups": wanted}}
        assert cloud.demo.put(f"/network/v2.0/ports/{port['id']}", body).status_code == 200
        wait_until(lambda: len(compute.told(uuid).security_groups) == len(wanted))  # noqa: B023
    groups = cloud.demo.get(f"/v2.1/servers/{uuid}/os-security-groups").json()["security_groups"]
    assert "extra" in [one["name"] for one in groups]
    shown = cloud.demo.get(f"/v2.1/servers/{uuid}").json()["server"]["security_groups"]
    assert {"name": "extra"} in shown
    assert compute.act(uuid, "removeSecurityGroup", {"name": "extra"}).status_code == 202
    assert compute.act(uuid, "removeSecurityGroup", {"name": "extra"}).status_code == 404
    assert compute.act(uuid, "addSecurityGroup", {"name": "no-group"}).status_code == 404
    cloud.demo.delete(f"/v2.1/servers/{uuid}")


@pytest.mark.covers("S170")
def test_what_a_server_does_not_have_is_an_empty_list(cloud, server):
    base, get = f"/v2.1/servers/{server}", cloud.demo.get
    check("servers", "list_volume_attachments", HIGHEST, get(base + "/os-volume_attachments", version=HIGHEST))
    assert get(base + "/os-volume_attachments/x").status_code == 404
    assert cloud.demo.post(base + "/os-volume_attachments", {"volumeAttachment": {"volumeId": "x"}}).status_code == 400
    check("servers", "show_password", "2.1", get(base + "/os-server-password"))
    migrations = cloud.admin.get(base + "/migrations", version=HIGHEST)
    check("servers", "list_live_migrations", HIGHEST, migrations)
    assert get(base + "/shares", version="2.97").json() == {"shares": []}
    assert get(base + "/topology", version="2.78").json() == {"nodes": [], "pagesize_kb": None}
    assert cloud.demo.post(base + "/remote-consoles", {}, version="2.6").status_code == 400


def test_host_status_follows_the_mesh_within_one_answer(cloud, compute, server):
    admin = cloud.as_user("admin", "demo")
    shown = lambda: admin.get(f"/v2.1/servers/{server}", version="2.16").json()["server"]  # noqa: E731
    assert shown()["host_status"] == "UP"
    with compute.away():
        assert (shown()["host_status"], shown()["status"]) == ("DOWN", "ACTIVE")
        assert "host_status" not in cloud.demo.get(f"/v2.1/servers/{server}", version="2.16").json()["server"]
    assert shown()["host_status"] == "UP"


def test_nothing_but_delete_works_on_a_server_that_never_started(cloud, compute):
    uuid = compute.boot("never", wait=False, **FAILS)
    compute.wait(uuid, "ERROR")
    for action, value in (("os-stop", None), ("reboot", {"type": "HARD"}), ("pause", None)):
        assert compute.act(uuid, action, value).status_code == 409
    assert cloud.demo.delete(f"/v2.1/servers/{uuid}").status_code == 204
    compute.wait(uuid, "gone")
