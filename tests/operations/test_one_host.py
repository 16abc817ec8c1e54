"""Operations that leave a server on its host, as a client sees them."""

from __future__ import annotations

import base64
import json

import gevent
import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import padding, rsa
from msgspec.structs import replace

from nova0.controller.conductor.operation import Operation
from nova0.controller.db.image_tables import ImageRow
from nova0.controller.hosts import deferred_calls
from nova0.controller.scheduler.policies import policy
from nova0.host.operations import interfaces
from nova0.host.virt.fake import FAIL_KEY
from nova0.mesh.errors import Unreachable
from nova0.objects import metadata
from tests.api.compute_oracle import check
from tests.operations import checker
from tests.operations.cases import CASES
from tests.operations.client import HOST
from tests.operations.world import CONTROLLER
from tests.waiting import wait_until


def posted(world, server, action, body, version):
    return world.request("POST", f"/v2.1/servers/{server}/action", {action: body}, version)


@pytest.fixture(scope="module")
def key(_world):
    made = rsa.generate_private_key(65537, 2048)
    public = made.public_key().public_bytes(serialization.Encoding.OpenSSH, serialization.PublicFormat.OpenSSH)
    _world.request("POST", "/v2.1/os-keypairs", {"keypair": {"name": "rsa", "public_key": public.decode()}})
    return made


def test_a_rebuild_changes_what_it_names_and_keeps_the_rest(world, key):
    server, image = world.boot(metadata={"a": "b"}, user_data="b2xk"), world.new_image()
    before = world.do(server, "os-stop")
    wanted = {"name": "new", "description": "d", "key_name": "rsa", "accessIPv4": "192.0.2.1"}
    after = world.do(server, "rebuild", {"imageRef": image, "hostname": "h.example", "user_data": "bmV3", **wanted})
    assert (
        after.items() >= (wanted | {name: before[name] for name in ("addresses", "metadata", "status", HOST)}).items()
    )
    guest = world.record(server)
    assert (guest.image.id, guest.hostname, guest.user_data, guest.keypair.name) == (image, "h.example", "bmV3", "rsa")
    for version in ("2.1", "2.19", "2.54", "2.57", "2.63", "2.71", "2.75", "2.100"):
        shown = check(
            "servers",
            "rebuild_server_with_admin_pass",
            version,
            posted(world, server, "rebuild", {"imageRef": world.image}, version),
        )
        assert (shown["server"]["status"], shown["server"]["image"]["id"]) == ("REBUILD", world.image)
        world.wait_idle()


def test_bad_input_changes_nothing(world):
    server, image = world.boot(), {"imageRef": world.image}
    for action, body, status, words in (
        ("rebuild", {"imageRef": "none"}, 400, "Can not find"),
        ("rebuild", image | {"preserve_ephemeral": True}, 400, "preserve_ephemeral"),
        ("rebuild", image | {"name": "other", "key_name": "none"}, 400, "key_name"),
        ("rebuild", image | {"user_data": "?"}, 400, "user_data"),
        ("rescue", {"rescue_image_ref": "none"}, 400, "rescue_image_ref"),
        ("rescue", {"rescue_image_ref": world.new_image(hw_rescue_bus="x")}, 400, "hw_rescue_bus"),
        ("createImage", {"name": "i", "metadata": {"status": "active"}}, 400, "metadata: status"),
        *(
            (name, None, 409, "vm_state active")
            for name in ("unrescue", "resume", "restore", "unshelve", "confirmResize")
        ),
    ):
        world.refused(server, action, body, status, words)


def test_a_lock_stops_its_owner_and_strangers_find_nothing(world):
    server = world.boot()
    world.request("POST", f"/v2.1/servers/{server}/action", {"lock": None})
    admin = world.session.headers["X-Auth-Token"]
    for user, status in ((world.users.demo, 409), (world.users.stranger, 404), (world.users.reader, 403)):
        world.session.headers["X-Auth-Token"] = user.token
        answers = {
            name: case.ask(world, server).status for name, case in CASES.items() if name != "boot" and case.drawn
        }
        answers["evacuate"] = world.act(server, "evacuate", {}).status
        world.session.headers["X-Auth-Token"] = admin
        world.wait_idle()
        if status == 409:  # a copy changes nothing
            assert answers.pop("snapshot") == 202 and answers.pop("backup") in (202, 409)
        assert answers == dict.fromkeys(answers, status) | dict.fromkeys(
            ("migrate", "offload", "live", "live-paused", "evacuate"), 403
        )


def test_a_rebuild_that_fails_keeps_the_old_disk_and_says_where_and_what_to_do(world):
    server = world.boot()
    world.act(server, "rebuild", {"imageRef": world.image, "name": "never", "metadata": {FAIL_KEY: "define"}})
    failed = world.rested(server)
    assert (failed["status"], failed["metadata"]) == ("ERROR", {})
    assert all(words in failed["fault"]["message"] for words in (failed[HOST], "at define", "hard reboot"))
    assert world.do(server, "reboot", {"type": "HARD"})["status"] == "ACTIVE"


@pytest.mark.covers("S277")
def test_a_personality_reaches_the_guest_within_its_quota_and_is_erased(world):
    def create(contents):
        body = {
            "name": "p",
            "imageRef": world.image,
            "flavorRef": "42",
            "personality": [{"path": "/etc/motd", "contents": contents}],
        }
        return world.request("POST", "/v2.1/servers", {"server": body}, "2.1")

    assert [create(contents).status_code for contents in ("?", "QUJD" * 4000)] == [400, 403]
    server = world.rested(create("aGVsbG8=").json()["server"]["id"])["id"]
    tree = metadata.config_drive_tree(world.record(server))
    [file] = json.loads(tree["openstack/latest/meta_data.json"])["files"]
    assert (file["path"], tree["openstack" + file["content_path"]]) == ("/etc/motd", b"hello")
    world.clear()
    assert "aGVsbG8" not in str(world.sql("SELECT spec FROM instance"))


def test_a_new_password_is_kept_only_for_the_owner_of_the_key(world, key, option):
    server = world.boot(key_name="rsa")
    world.do(server, "changePassword", {"adminPass": "open sesame"})
    path = f"/v2.1/servers/{server}/os-server-password"
    kept = base64.b64decode(world.request("GET", path).json()["password"])
    assert key.decrypt(kept, padding.PKCS1v15()) == b"open sesame"
    assert world.request("DELETE", path).status_code == 204 and world.request("GET", path).json() == {"password": ""}
    option("fail", {"set_password": "*"}, "fake")
    world.refused(server, "changePassword", {"adminPass": "open sesame"}, 409, "set_password")
    assert "sesame" not in str([world.sql(f"SELECT * FROM {table}") for table in ("operation", "outbox", "instance")])


def test_interfaces_are_attached_side_by_side_and_a_port_of_the_users_own_stays(world, option):
    server = world.boot()
    path = f"/v2.1/servers/{server}/os-interface"
    attach = lambda **wanted: world.request("POST", path, {"interfaceAttachment": wanted})  # noqa: E731
    own = world.request("POST", "/network/v2.0/ports", {"port": {"network_id": world.network}}).json()["port"]["id"]
    wishes = ({"port_id": own, "tag": "mine"}, {"net_id": world.network, "fixed_ips": [{"ip_address": "10.9.1.9"}]}, {})
    answers = [
        check("interfaces", "get_create_interfaces", "2.100", one.get())["interfaceAttachment"]
        for one in [gevent.spawn(attach, **wanted) for wanted in wishes]
    ]
    assert [(one["tag"], one["port_state"]) for one in answers] == [
        ("mine", "ACTIVE"),
        (None, "ACTIVE"),
        (None, "ACTIVE"),
    ]
    assert world.record(server).device_tags == {answers[0]["mac_addr"]: "mine"}
    assert [
        attach(**wanted).status_code for wanted in (*wishes[:2], {"net_id": own}, {"port_id": own, "net_id": own})
    ] == [409, 400, 404, 400]
    option("fail", {"attach_interface": "*"}, "fake")
    assert attach().status_code == 409
    for one in answers:
        assert world.request("DELETE", f"{path}/{one['port_id']}").status_code == 202
    assert len(world.rested(server)["addresses"]["n"]) == 1
    assert world.request("DELETE", f"{path}/{own}").status_code == 404
    assert world.request("DELETE", f"/network/v2.0/ports/{own}").status_code == 204


def test_diagnostics_in_both_schemas(world):
    server = world.boot()
    path = f"/v2.1/servers/{server}/diagnostics"
    assert world.request("GET", path, version="2.47").json()["memory"] == 64 << 10
    assert check("servers", "show_server_diagnostics", "2.48", world.request("GET", path))["num_nics"] == 1
    assert world.users.demo.get(path).status_code == 403
    world.do(server, "os-stop")
    assert world.request("GET", path).status_code == 409


@pytest.mark.covers("S283", "S082")
def test_external_events_have_a_code_each(world):
    server = world.boot()
    events = [
        {"server_uuid": server, "name": "network-vif-deleted", "tag": world.record(server).ports[0].id},
        {"server_uuid": server, "name": "power-update", "tag": "POWER_OFF"},
        {"server_uuid": server, "name": "power-update"},
        {"server_uuid": world.network, "name": "network-changed"},
    ]
    answer = world.request("POST", "/v2.1/os-server-external-events", {"events": events})
    assert (answer.status_code, [one["code"] for one in answer.json()["events"]]) == (207, [200, 200, 400, 404])
    assert world.rested(server).items() >= {"status": "SHUTOFF", "addresses": {}}.items()
    assert posted(world, server, "injectNetworkInfo", None, "2.1").status_code == 202


@pytest.mark.covers("S291")
def test_a_soft_delete_waits_its_turn_hides_the_server_and_frees_its_quota(world, option):
    option("reclaim_instance_interval", 100)
    option("instances", 1, "quota")
    server = world.boot()
    with world.held("hand_over") as reached:
        world.act(server, "rescue")
        reached()
        assert CASES["soft-delete"].ask(world, server).status == 204
    assert world.rested(server)["status"] == "SOFT_DELETED"
    assert [
        len(world.request("GET", f"/v2.1/servers{query}").json()["servers"]) for query in ("", "?status=soft_deleted")
    ] == [0, 1]
    other = world.boot()
    world.refused(server, "restore", None, 403, "Quota exceeded")
    world.do(other, "forceDelete")
    assert world.do(server, "restore")["status"] == "RESCUE"


def test_a_soft_deleted_server_whose_guest_has_stayed_suspended_is_stopped(world, option):
    option("reclaim_instance_interval", 100)
    server = world.boot(host="lab3")
    world.do(server, "suspend")
    world.kill("lab3")
    CASES["soft-delete"].ask(world, server)
    assert world.rested(server)["status"] == "SOFT_DELETED"
    world.store.write(lambda: deferred_calls.discard(server))  # A failed restore overtakes the queued stop.
    world.heal()
    checker.settle(world)
    assert world.guests("lab3")[server]["power"] == 4


def test_a_reset_of_its_state_is_no_way_around_a_rescue(world):
    server = world.boot()
    with world.held("hand_over") as reached:
        world.act(server, "rescue")
        reached()
        assert posted(world, server, "os-resetState", {"state": "active"}, "2.1").status_code == 409
    world.wait_idle()
    posted(world, server, "os-resetState", {"state": "error"}, "2.1")
    world.refused(server, "rebuild", {"imageRef": world.image}, 409, "--state active")
    posted(world, server, "os-resetState", {"state": "active"}, "2.1")
    assert world.show(server)["status"] == "RESCUE"


@pytest.mark.covers("S281")
def test_a_delete_stays_the_task_while_an_earlier_operation_goes_back(world):
    server, seen = world.boot(), set()
    with world.held("export_disk") as reached:
        world.act(server, "migrate")
        reached()
        world.act(server, "forceDelete")
        wait_until(lambda: world.sql("SELECT 1 FROM operation WHERE state = 'waiting'"))
        world.on_point = lambda *point: seen.update(
            world.sql("SELECT task_state FROM instance WHERE deleted_at IS NULL")
        )
    assert (world.rested(server)["status"], seen) == ("gone", {("deleting",)})


@pytest.mark.parametrize(("action", "field"), [("rebuild", "imageRef"), ("rescue", "rescue_image_ref")])
@pytest.mark.parametrize("driver", ["FilterScheduler", "BaseScheduler", "MultiScheduler"])
def test_another_image_is_no_way_around_the_filters(world, monkeypatch, action, field, driver):
    scheduler = world.machines[CONTROLLER].scheduler
    monkeypatch.setattr(scheduler, "driver", policy(driver, scheduler.driver.context))
    image = world.new_image(**{"trait:CUSTOM_LICENSED": "required"})
    world.refused(world.boot(), action, {field: image}, 400, "does not allow the image on")


def test_a_rescue_is_no_way_to_a_larger_disk(world):
    image = world.new_image()
    world.store.write(lambda: ImageRow.change({"id": image}, virtual_size=1 << 40))
    world.refused(world.boot(), "rescue", {"rescue_image_ref": image}, 400, "Specify a smaller image")


def test_every_attach_that_a_silent_host_owes_is_made(world):
    server = world.boot(host="lab3")
    world.kill("lab3")
    for _ in range(2):
        body = {"interfaceAttachment": {"net_id": world.network}}
        assert world.ask(server, "attach", "POST", "/os-interface", body).status == 200
    world.heal()
    wait_until(lambda: len(world.guests("lab3")[server]["macs"]) == 3)


@pytest.mark.parametrize("name", ["attach", "detach"])
def test_a_port_that_stays_because_its_hosts_disk_is_full_is_attached_when_there_is_room(world, name):
    server = world.boot()
    host = world.show(server)[HOST]
    with world.held(f"{name}_interface") as reached:
        asking = gevent.spawn(CASES[name].ask, world, server)
        reached()
        if name == "detach":  # its guest has let go when the record can't be written
            world.machines[host].guests.record(server, world.record(server).generation + 1)
        world.full.add(host)
    world.wait_idle()
    assert world.outcome(asking.get())[0] == ("done" if name == "attach" else "failed")
    world.heal()
    checker.settle(world)


def test_a_restore_whose_server_cannot_start_says_that_it_has_restored_it(world, option):
    option("reclaim_instance_interval", 3600)
    server = world.boot()
    CASES["soft-delete"].ask(world, server)
    assert world.rested(server)["status"] == "SOFT_DELETED"
    option("fail", {"start": "*"}, "fake")
    asked = world.act(server, "restore")
    assert world.rested(server)["status"] == "ERROR"
    assert "restore completed, but the server failed to start (retry with a hard" in world.outcome(asked)[1]


def test_a_host_reports_that_its_pool_has_free_space_again(world, monkeypatch):
    def has_reported():
        return json.loads(world.sql("SELECT state FROM host WHERE host = 'lab1'")[0][0])["pools"][0]["free_gb"] == 777

    monkeypatch.setattr(type(next(iter(world.machines["lab1"].volumes.drivers.values()))), "_free_gb", lambda _: 777)
    wait_until(has_reported, timeout_s=15)


def test_an_owed_attach_outlasts_an_operation_during_which_its_host_comes_back(world, monkeypatch):
    def silent(moment, call, host):
        if call == "attach_interface":
            raise Unreachable(f"{host} is cut off")
        if call == "export_disk":
            world.on_point = lambda *point: None

    monkeypatch.setitem(Operation.ask.__kwdefaults__, "timeout_s", 0)
    server, world.on_point = world.boot(host="lab1"), silent
    assert CASES["attach"].ask(world, server).status == 200
    world.do(server, "createImage", {"name": "copy"})
    checker.settle(world)
    assert len(world.guests("lab1")[server]["macs"]) == 2


def test_a_hard_reboot_waits_for_a_detach(world):
    server = world.boot()
    with world.held("detach_interface") as reached:
        detach = world.ask(server, "detach", "DELETE", f"/os-interface/{world.record(server).ports[0].id}")
        reached()
        reboot = world.act(server, "reboot", {"type": "HARD"})
        gevent.sleep(0.2)  # ten looks of the engine
        world.crash("ctl", returns=True)
    assert world.rested(server)["addresses"] == {}
    assert world.outcome(detach) == world.outcome(reboot) == ("done", None)


def test_a_late_detach_leaves_the_tap_to_who_has_the_port_now(world):
    former, server = world.boot(host="lab1"), world.boot(host="lab1")
    before = world.taps("lab1")
    interfaces.detach(
        world.machines["lab1"].guests, former, world.record(former).generation, world.record(server).ports[0]
    )
    assert world.taps("lab1") == before


def test_a_project_is_deleted_right_after_its_server(world):
    user = world.users.new_user("brief", "brief", "member")
    body = {"name": "brief", "imageRef": world.image, "flavorRef": "42", "networks": "none"}
    server = user.post("/v2.1/servers", {"server": body}, version="2.37").json()["server"]["id"]
    world.wait_idle()
    with world.held("delete"):
        world.act(server, "forceDelete")
        deleted = gevent.spawn(world.request, "DELETE", f"/identity/v3/projects/{user.project_id}")
        deleted.join(0.3)
    assert deleted.get().status_code == 204


def test_injected_network_info_reaches_the_host(world):
    server = world.boot(host="lab1")
    record = world.machines["lab1"].records.get(server)
    record.instance = replace(record.instance, ports=[])
    assert world.request("POST", f"/v2.1/servers/{server}/action", {"injectNetworkInfo": None}).status_code == 202
    wait_until(lambda: world.record(server).ports)
