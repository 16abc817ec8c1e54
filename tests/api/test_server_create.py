"""What becomes of each part of a request for a server, and of those that are left out."""

from __future__ import annotations

import gevent
import pytest
from served import Http, image_row

from nova0 import log

SERVERS = "/v2.1/servers"
ROOT = {"source_type": "image", "destination_type": "local", "boot_index": 0}


@pytest.mark.covers("S374", "S375", "S389", "S378", "S387", "S370", "S090")
def test_a_request_that_says_little_gets_one_server_with_the_default_group_and_a_password(cloud, compute):
    body = compute.body("  plain  ", [{"uuid": compute.network_id}], config_drive=True)
    assert cloud.demo.post(SERVERS, body).status_code == 400, "only the legacy form trims a name"
    made = cloud.demo.post("/v2/servers", body).json()["server"]
    shown = compute.wait(made["id"], "ACTIVE")
    assert len(cloud.demo.get(f"{SERVERS}?name=plain").json()["servers"]) == 1 and shown["name"] == "plain"
    assert shown["security_groups"] == [{"name": "default"}] and len(shown["addresses"]) == 1
    assert len(made["adminPass"]) == 12 and "adminPass" not in shown
    assert shown["config_drive"] == "True" and compute.told(made["id"]).config_drive


@pytest.mark.covers("S382", "S096")
def test_named_groups_are_on_its_ports(cloud, compute):
    group = cloud.demo.post("/network/v2.0/security-groups", {"security_group": {"name": "web"}}).json()
    uuid = compute.boot("grouped", networks=[{"uuid": compute.network_id}], security_groups=[{"name": "web"}])
    [port] = cloud.demo.get(f"/network/v2.0/ports?device_id={uuid}").json()["ports"]
    assert port["security_groups"] == [group["security_group"]["id"]]


@pytest.mark.covers("S374", "S392", "S391")
def test_what_a_version_or_an_image_does_not_allow_is_refused(cloud, compute):
    fixed = cloud.store.write(lambda: image_row("fixed", properties={"auto_disk_config": "disabled"}))
    roots = [ROOT | {"uuid": compute.image_id}] * 2
    for version, more, words in (
        ("2.18", {"description": "too early"}, "description"),
        ("2.19", {"imageRef": fixed, "OS-DCF:diskConfig": "AUTO"}, "automatic disk resize disabled"),
        ("2.19", {"block_device_mapping_v2": roots}, "oot"),
    ):
        answer = cloud.demo.post(SERVERS, compute.body("no", [], **more), version=version)
        assert answer.status_code == 400 and words in answer.text, answer.text
    uuid = compute.boot("described", networks=[], version="2.19", description="in time")
    assert cloud.demo.get(f"{SERVERS}/{uuid}", version="2.19").json()["server"]["description"] == "in time"


@pytest.mark.covers("S083", "S168", "S190")
def test_what_a_host_has_used_is_the_sum_of_its_servers(cloud, compute):
    def left_over() -> tuple[int, int]:
        compute.rest()
        [host] = cloud.admin.get("/v2.1/os-hypervisors/detail").json()["hypervisors"]
        servers = cloud.admin.get(f"{SERVERS}/detail?all_tenants", version="2.47").json()["servers"]
        assert host["running_vms"] == len(servers)
        vcpus, ram = (sum(one["flavor"][name] for one in servers) for name in ("vcpus", "ram"))
        return host["vcpus_used"] - vcpus, host["memory_mb_used"] - ram

    reserved, uuid = left_over(), compute.boot("counted", min_count=2)
    assert left_over() == reserved and reserved[0] == 0
    cloud.demo.delete(f"{SERVERS}/{uuid}")
    assert left_over() == reserved


@pytest.mark.covers("S069")
def test_its_host_works_under_the_id_of_the_request(cloud, compute, monkeypatch):
    driver, seen = compute.host.driver, []
    start = driver.start
    monkeypatch.setattr(driver, "start", lambda *args: (seen.append(log.request.get()), start(*args))[1])
    answer = cloud.demo.post(SERVERS, compute.body("logged"), version="2.37")
    compute.wait(answer.json()["server"]["id"], "ACTIVE")
    assert [about["request_id"] for about in seen] == [answer.headers["X-Openstack-Request-Id"]]


@pytest.mark.covers("S058")
def test_two_hundred_slow_requests_wait_side_by_side(cloud, compute, monkeypatch):
    uuid, waiting, released = compute.boot("slow"), [], gevent.event.Event()

    def console_log(*args):
        waiting.append(args)
        if len(waiting) == 200:
            released.set()
        return b"at last" if released.wait(15) else b"alone"

    monkeypatch.setattr(cloud.services.guests, "console_log", console_log)
    clients = [Http(cloud.url, cloud.demo.token) for _ in range(200)]
    asked = [gevent.spawn(compute.act, uuid, "os-getConsoleOutput", {}, client) for client in clients]
    assert {one.get().json()["output"] for one in asked} == {"at last"}
    for client in clients:
        client.session.close()


def test_a_server_that_was_shown_is_shown_anew_when_only_what_is_beside_it_changes(cloud, compute):
    network, admin = "/network/v2.0", cloud.admin
    group = cloud.demo.post(f"{network}/security-groups", {"security_group": {"name": "a"}}).json()["security_group"]
    uuid = compute.boot("polled", networks=[{"uuid": compute.network_id}], security_groups=[{"name": "a"}])
    host = {"host": "lab1", "binary": "nova-compute"}
    for word, change in (
        ("moved", lambda: admin.put(f"{network}/networks/{compute.network_id}", {"network": {"name": "moved"}})),
        ("other", lambda: admin.put(f"{network}/security-groups/{group['id']}", {"security_group": {"name": "other"}})),
        ("MAINTENANCE", lambda: admin.put("/v2.1/os-services/disable", host)),
    ):  # fmt: skip
        assert word not in admin.get(f"{SERVERS}/{uuid}", version="2.16").text and change().ok
        assert word in admin.get(f"{SERVERS}/{uuid}", version="2.16").text
    assert "host_status" not in cloud.demo.get(f"{SERVERS}/{uuid}", version="2.16").text
    admin.put("/v2.1/os-services/enable", host)
