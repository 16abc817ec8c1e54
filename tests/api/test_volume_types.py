"""What lies around volumes: types, QoS specs, quotas, transfers, messages, and the Compute API's proxies."""

from __future__ import annotations

import json
import uuid

import gevent
import pytest
from pool_cloud import PoolHost, Storage
from served import Clients, client_env

from nova0.controller.volume import messages
from nova0.controller.volume.tables import VolumeRow
from nova0.controller.volume.type_tables import VolumeMessageRow, VolumeTransferRow
from nova0.objects.volume import IoLimits
from tests.stock_client import clients_bin
from tests.waiting import wait_until


@pytest.fixture(scope="module")
def admin(cloud):
    PoolHost(cloud.net, "box1", slow=10**6, fast=100).join()
    return Storage(cloud.admin)


@pytest.fixture
def member(cloud, admin):
    """`member()`: one of a project of its own."""
    return lambda: Storage(cloud.new_user(name := uuid.uuid4().hex, name, "member"))


def test_a_type_chooses_the_pool_and_stays_as_it_is_while_volumes_have_it(admin, member):
    one, type_id = member(), admin.type("fast", volume_backend_name="fast", multiattach="<is> True")
    assert "already exists" in admin("POST", "/types", {"volume_type": {"name": "fast"}}, 409)
    assert one("GET", f"/types/{type_id}")["volume_type"]["extra_specs"] == {"multiattach": "<is> True"}
    one("GET", f"/types/{type_id}/extra_specs/volume_backend_name", status=404)
    one("DELETE", f"/types/{type_id}", status=403)
    made = one.volume(volume_type="fast")
    assert made["multiattach"] and admin.place_of(admin.settled("volume", made["id"])) == "box1@fast"
    assert "in use" in admin("DELETE", f"/types/{type_id}/extra_specs/multiattach", status=400)
    assert "in use" in admin("DELETE", f"/types/{type_id}", status=400)
    admin("POST", "/types", {"volume_type": {"name": "m", "extra_specs": {"multiattach": "yes"}}}, 400)
    assert admin("GET", f"/types/{type_id}/encryption") == {}


def test_a_private_type_is_for_the_projects_given_access_and_may_be_their_default(admin, member):
    one, type_id = member(), admin.type("private", public=False)
    default = (f"/default-types/{one.project_id}", {"default_type": {"volume_type": "private"}})
    one.ask(volume_type="private", status=404)
    admin("PUT", *default, 400)
    assert "private" not in json.dumps(
        [one("GET", "/types?is_public=None"), one("GET", f"/os-quota-sets/{one.project_id}")]
    )
    admin("POST", f"/types/{type_id}/action", {"addProjectAccess": {"project": one.project_id}})
    assert "private" in [found["name"] for found in one("GET", "/types")["volume_types"]]
    admin("PUT", *default)
    assert "default" in admin("DELETE", f"/types/{type_id}", status=400)
    assert one.volume()["volume_type"] == one("GET", "/types/default")["volume_type"]["name"] == "private"
    admin("DELETE", default[0])
    assert one.volume()["volume_type"] == "__DEFAULT__"
    admin("DELETE", "/types/__DEFAULT__", status=400)


def test_types_come_in_pages(admin):
    for name in ("page1", "page2", "page3"):
        admin.type(name, **{"test:paged": "yes"})
    page = admin("GET", "/types?sort=name:desc&limit=2&extra_specs={'test:paged': 'yes'}")
    rest = admin("GET", page["volume_type_links"][0]["href"].partition("/v3")[2])
    assert [one["name"] for one in page["volume_types"] + rest["volume_types"]] == ["page3", "page2", "page1"]


@pytest.mark.parametrize(
    ("specs", "reason"),
    [
        ({"consumer": "back-end", "read_iops_sec": "5"}, "does not support back-end limits"),
        ({"consumer": "both", "burst": "5"}, "nova0 does not support burst"),
        ({"consumer": "both", "read_iops_sec": "many"}, "whole numbers"),
        ({"consumer": "both", "read_iops_sec": "5", "total_iops_sec": "9"}, "cannot be combined with"),
    ],
)
def test_a_type_gets_no_qos_specs_that_would_not_be_kept(admin, specs, reason):
    type_id = admin.type(reason)
    bad, good = (
        "/qos-specs/" + admin("POST", "/qos-specs", {"qos_specs": {"name": uuid.uuid4().hex} | one})["qos_specs"]["id"]
        for one in (specs, {})
    )
    assert reason in admin("GET", f"{bad}/associate?vol_type_id={type_id}", status=400)
    admin("GET", f"{good}/associate?vol_type_id={type_id}")
    assert reason in admin("PUT", good, {"qos_specs": specs}, 400)
    admin("DELETE", good, status=400)
    admin("DELETE", f"{good}?force=true")
    assert admin("GET", f"/types/{type_id}")["volume_type"]["qos_specs_id"] is None


def test_a_guests_host_gets_the_limits_of_its_volume(cloud, admin, compute):
    specs = {"name": "kept", "consumer": "front-end", "write_bytes_sec": "1000", "total_iops_sec": 20}
    qos_id = admin("POST", "/qos-specs", {"qos_specs": specs})["qos_specs"]["id"]
    admin("GET", f"/qos-specs/{qos_id}/associate?vol_type_id={admin.type('limited', volume_backend_name='fake')}")
    demo, server = Storage(cloud.demo), compute.boot("limited")
    volume = demo.volume(volume_type="limited")["id"]
    attachment = {"volumeAttachment": {"volumeId": volume}}
    assert cloud.demo.post(f"/v2.1/servers/{server}/os-volume_attachments", attachment).ok
    wait_until(lambda: demo.settled("volume", volume)["status"] == "in-use")
    assert compute.told(server).volumes[0].limits == IoLimits(write_bytes_sec=1000, total_iops_sec=20)
    assert "QoS" in demo("POST", f"/volumes/{volume}/action", {"os-retype": {"new_type": "__DEFAULT__"}}, 400)


@pytest.mark.covers("S343", "S344")
def test_quotas_hold_in_all_and_by_type_also_for_requests_at_once(admin, member):
    one, type_id = member(), admin.type("dear")
    admin.quota(one.project_id, volumes=3, gigabytes=12, per_volume_gigabytes=5, volumes_dear=1)
    assert "volumes_cheap" in admin.quota(one.project_id, 400, volumes=9, volumes_cheap=1)
    one.quota(one.project_id, 403, volumes=9)
    one("GET", f"/os-quota-sets/{admin.project_id}", status=403)
    assert "VolumeSizeExceedsLimit" in one.ask(6, status=413)
    dear = one.volume(5, volume_type="dear")
    admin("PUT", f"/types/{type_id}", {"volume_type": {"name": "dearer"}})
    assert "'volumes_dearer'" in one.ask(volume_type="dearer", status=413)
    one.snapshot(dear["id"])
    assert "10G has been consumed" in one.ask(3, status=413)
    admin.quota(one.project_id, gigabytes=-1)
    asked = [gevent.spawn(one.http.post, "/volume/v3/volumes", {"volume": {"size": 1}}) for _ in range(6)]
    assert sorted(each.get().status_code for each in asked) == [202, 202, 413, 413, 413, 413]
    assert one.used() == {
        "volumes": 3, "snapshots": 1, "gigabytes": 12, "volumes_dearer": 1, "snapshots_dearer": 1,
        "gigabytes_dearer": 10, "volumes___DEFAULT__": 2, "gigabytes___DEFAULT__": 2,
    }  # fmt: skip
    admin("DELETE", f"/os-quota-sets/{one.project_id}")
    admin("PUT", "/os-quota-class-sets/default", {"quota_class_set": {"volumes": 44}})
    absolute = one("GET", "/limits")["limits"]["absolute"]
    assert (absolute["maxTotalVolumes"], absolute["totalVolumesUsed"]) == (44, 3)


@pytest.mark.parametrize("path", ["/os-volume-transfer", "/volume-transfers"])
def test_a_volume_goes_with_its_snapshots_to_who_has_the_key_and_the_quota(cloud, admin, member, path):
    giver, taker = member(), member()
    volume = giver.volume(2)["id"]
    snapshot, body = giver.snapshot(volume)["id"], {"transfer": {"volume_id": volume}}
    taker("POST", path, body, 404)
    giver("POST", "/volume-transfers", {"transfer": {"volume_id": volume, "no_snapshots": True}}, 400)
    offer = giver("POST", path, body)["transfer"]
    place, key = f"{path}/{offer['id']}", {"accept": {"auth_key": offer["auth_key"]}}
    assert offer["auth_key"] not in str(cloud.store.read(lambda: list(VolumeTransferRow.select().dicts())))
    giver("DELETE", f"/volumes/{volume}?cascade=true", status=400)
    taker("GET", place, status=404)
    assert [len(one("GET", f"{path}/detail?all_tenants=1")["transfers"]) for one in (giver, taker)] == [1, 0]
    taker("POST", f"{place}/accept", {"accept": {"auth_key": "guess"}}, 400)
    admin.quota(taker.project_id, gigabytes=3)
    taker("POST", f"{place}/accept", key, 413)
    admin.quota(taker.project_id, gigabytes=4)
    taker("POST", f"{place}/accept", key)
    assert taker.settled("volume", volume)["status"] == taker.settled("snapshot", snapshot)["status"] == "available"
    assert (giver.used(), taker.used()["gigabytes"]) == ({}, 4)
    giver("GET", f"/snapshots/{snapshot}", status=404)
    giver("POST", f"{place}/accept", key, 404)


def test_an_offer_that_was_withdrawn_or_reset_gives_nothing(admin, member):
    giver, taker = member(), member()
    volume, ended = giver.volume()["id"], []
    for reset in (False, True):
        offer = giver("POST", "/volume-transfers", {"transfer": {"volume_id": volume}})["transfer"]
        ended.append(offer)
        if reset:
            admin("POST", f"/volumes/{volume}/action", {"os-reset_status": {"status": "available"}})
        else:
            giver("DELETE", f"/volume-transfers/{offer['id']}")
    for _ in range(2):
        for offer in ended:
            taker("POST", f"/volume-transfers/{offer['id']}/accept", {"accept": {"auth_key": offer["auth_key"]}}, 404)
        giver.http.post("/volume/v3/os-volume-transfer", {"transfer": {"volume_id": volume}})


def test_messages_are_a_projects_own_name_no_host_and_are_bounded(cloud, admin, member, monkeypatch):
    one = member()
    volume = one.volume(volume_type=admin.type("nowhere", vendor_name="none"))["id"]
    [message] = one("GET", "/messages")["messages"]
    assert message["resource_uuid"] == volume and message["request_id"].startswith("req-")
    member()("GET", f"/messages/{message['id']}", status=404)
    cloud.store.write(lambda: VolumeMessageRow.change({"id": message["id"]}, created_at=1.0))
    assert one("GET", "/messages")["messages"] == []
    monkeypatch.setattr(messages, "MOST", 2)
    for text in ("first", "second", "box1: full"):
        cloud.store.write(lambda text=text: messages.record(VolumeRow.known("id", volume), "extend", text))
    shown = one("GET", "/messages")["messages"]
    assert [each["user_message"] for each in shown] == ["extend: full", "extend: second"]
    one("DELETE", f"/messages/{shown[0]['id']}", status=204)


def test_the_compute_api_has_volumes_and_snapshots_up_to_2_35(cloud, admin, member):
    one = member()
    http, body = one.http, {"volume": {"size": 2, "display_name": "old", "metadata": {"a": "b"}}}
    volume = http.post("/v2.1/os-volumes", body).json()["volume"]["id"]
    assert one.settled("volume", volume)["name"] == "old"
    snapshot = http.post("/v2.1/os-snapshots", {"snapshot": {"volume_id": volume}}).json()["snapshot"]["id"]
    one.settled("snapshot", snapshot)
    [listed] = http.get("/v2.1/os-volumes/detail").json()["volumes"]
    assert (listed["displayName"], listed["size"], listed["metadata"]) == ("old", 2, {"a": "b"})
    assert http.get(f"/v2.1/os-snapshots/{snapshot}").json()["snapshot"]["volumeId"] == volume
    assert cloud.demo.get(f"/v2.1/os-volumes/{volume}").status_code == 404
    assert http.get("/v2.1/os-volumes", version="2.36").status_code == 404
    admin.quota(one.project_id, volumes=1)
    assert http.post("/v2.1/os-volumes", body).status_code == 403
    assert http.delete(f"/v2.1/os-volumes/{volume}").status_code == 400
    assert http.delete(f"/v2.1/os-snapshots/{snapshot}").status_code == 202
    info = {"snapshot": {"volume_id": volume, "create_info": {"snapshot_id": "s", "type": "qcow2", "new_file": "f"}}}
    helped = [who.post("/v2.1/os-assisted-volume-snapshots", info).status_code for who in (http, cloud.admin)]
    assert helped == [403, 400]


def test_the_stock_client(cloud, admin, clients):
    root = Clients(clients_bin(), client_env(cloud, "admin", "admin"))

    def run(who, line):
        return who.openstack(*line.split())

    run(root, "volume type create --private --project demo --multiattach --property volume_backend_name=fast gold")
    run(root, "volume qos create --property total_iops_sec=100 limited")
    run(root, "volume qos associate limited gold")
    assert "gold" in run(root, "volume qos list") and "gold" in run(clients, "volume type list --long")
    assert cloud.demo.project_id in run(root, "volume type show gold")
    run(root, "quota set --volumes 7 --gigabytes 70 demo")
    run(root, "quota set --volume-type gold --volumes 1 demo")
    volume = Storage(cloud.demo).volume(3, volume_type="gold")["id"]
    quota = {one["Resource"]: one for one in json.loads(run(clients, "quota show --usage -f json"))}
    assert (quota["gigabytes"]["Limit"], quota["gigabytes_gold"]["In Use"], quota["volumes_gold"]["Limit"]) == (
        70,
        3,
        1,
    )
    assert "max_total_volumes 7" in run(clients, "limits show --absolute -f value")
    offer = json.loads(run(clients, f"volume transfer request create -f json {volume}"))
    assert offer["id"] in run(clients, "volume transfer request list")
    run(root, f"volume transfer request accept --auth-key {offer['auth_key']} {offer['id']}")
    run(root, "volume service set --disable --disable-reason old box1@fast cinder-volume")
    assert "old" in run(root, "volume service list --long")
    run(root, "volume service set --enable box1@fast cinder-volume")
    assert "box1@fast#fast" in run(root, "volume backend pool list --long")
