"""The choice of a volume's pool, through the API: a configuration file names a policy, and hosts report pools."""

from __future__ import annotations

from collections import Counter
from contextlib import ExitStack

import gevent
import pytest
from pool_cloud import PoolHost, Storage
from scheduler_cloud import Template

from nova0.objects.volume import Pool

TIGHT = "\n[volume]\nmax_over_subscription_ratio = 1\n"


@pytest.fixture(scope="module")
def template(tmp_path_factory):
    return Template(tmp_path_factory.mktemp("pools"))


@pytest.fixture
def cloud(template):
    """`cloud(options, host={pool: GiB})`: the lab, and its admin's Block Storage."""
    with ExitStack() as running:

        def make(options="", **hosts):
            lab = running.enter_context(template.cloud(f"[quota]\nvolumes = -1\n[scheduler]\n{options}\n"))
            lab.machines |= {name: PoolHost(lab.net, name, **sizes).join() for name, sizes in hosts.items()}
            return lab, Storage(lab.cloud.admin)

        yield make


@pytest.mark.covers("S127")
def test_one_scheduler_takes_servers_and_volumes_and_these_go_where_most_room_is(cloud):
    lab, admin = cloud(TIGHT, lab1={"a": 100}, lab2={"a": 50, "b": 120})
    assert [admin.where(size) for size in (30, 20, 1)] == ["lab2@b", "lab1@a", "lab2@b"]
    assert lab.where() in ("lab1", "lab2")


@pytest.mark.covers("S115")
def test_simple_takes_the_host_with_fewest_gigabytes(cloud):
    _, admin = cloud("scheduler_driver = simple\nmax_gigabytes = 20", lab1={"a": 900}, lab2={"a": 100})
    first, second = admin.where(10), admin.where(3)
    assert first != second and [admin.where(4), admin.where(4), admin.where(4)] == [second, second, first]
    assert "max_gigabytes = 20" in admin.where(10)


def test_chance_takes_any_that_is_up_and_has_room(cloud):
    lab, admin = cloud(
        "scheduler_driver = chance" + TIGHT, lab1={"a": 900}, lab2={"a": 99}, lab3={"a": 1}, lab4={"a": 99}
    )
    lab.kill("lab4")
    assert {admin.where(2) for _ in range(20)} == {"lab1@a", "lab2@a"}


@pytest.mark.covers("S117", "S118", "S119")
@pytest.mark.parametrize(
    ("policy", "chosen"),
    [
        ("vsa", {"lab1@ssd", "lab2@ssd"}),
        ("VsaSchedulerLeastUsedHost", {"lab2@ssd"}),
        ("VsaSchedulerMostAvailCapacity", {"lab1@ssd"}),
    ],
)
@pytest.mark.covers("S108")
def test_drives_go_to_hosts_that_report_their_type(cloud, policy, chosen):
    hosts = {"lab1": {"ssd": 500, "tape": 100}, "lab2": {"ssd": 100, "sata": 9000}, "lab3": {"sata": 9000}}
    _, admin = cloud(f"scheduler_driver = {policy}", **hosts)
    types = {name: admin.type(name, drive_type=name) for name in ("ssd", "tape", "nvme")}
    assert admin.where(50, volume_type=types["tape"]) == "lab1@tape"
    assert {admin.where(volume_type=types["ssd"]) for _ in range(20 if policy == "vsa" else 6)} == chosen
    assert "extra specs of the type nvme" in admin.where(volume_type=types["nvme"])


@pytest.mark.covers("S123", "S131")
@pytest.mark.parametrize(("volumes", "hosts"), [("simple", 2), ("filter", 1)])
def test_multi_has_a_policy_for_servers_and_another_for_volumes(cloud, volumes, hosts):
    options = f"scheduler_driver = multi\ncompute_scheduler_driver = simple\nvolume_scheduler_driver = {volumes}"
    lab, admin = cloud(options + "\nmax_cores = 1", lab1={"a": 900}, lab2={"a": 100})
    assert len({admin.where(), admin.where()}) == hosts
    assert {lab.where(), lab.where()} == {"lab1", "lab2"} and "max_cores = 1" in lab.where()


def test_volumes_asked_for_at_once_do_not_overfill(cloud):
    _, admin = cloud("[volume]\nmax_over_subscription_ratio = 2\nreserved_percentage = 25", lab1={"a": 20})
    asked = gevent.joinall([gevent.spawn(admin.volume, 10) for _ in range(8)], raise_error=True)
    assert Counter(one.value["status"] for one in asked) == {"available": 3, "error": 5}
    assert "none has capacity for 1 GiB" in admin.where()
    grown = next(one.value["id"] for one in asked if one.value["status"] == "available")
    admin("POST", f"/volumes/{grown}/action", {"os-extend": {"new_size": 11}})
    assert admin.settled("volume", grown)["size"] == 10
    assert "none has capacity for 11 GiB" in str(admin("GET", f"/messages?resource_uuid={grown}"))
    [pool] = admin("GET", "/scheduler-stats/get_pools?detail=true")["pools"]
    assert (pool["name"], pool["capabilities"]["provisioned_capacity_gb"]) == ("lab1@a#a", 30)


def test_a_snapshot_is_promised_no_room_that_its_pool_lacks(cloud):
    _, admin = cloud(TIGHT, lab1={"a": 20})
    volume = admin.volume(10)["id"]
    first, second = admin.snapshot(volume), admin.snapshot(volume)
    assert (first["status"], second["status"]) == ("available", "error")
    assert "no capacity for a snapshot" in str(admin("GET", f"/messages?resource_uuid={second['id']}"))


def test_zones_hints_and_sources_confine_a_volume(cloud):
    lab, admin = cloud(lab1={"a": 900}, lab2={"a": 100})
    lab.aggregate("west", "lab2", availability_zone="west")
    west = admin.volume(availability_zone="west")
    assert admin.place_of(west) == "lab2@a" and admin.where() == "lab1@a"
    assert admin.where(source_volid=west["id"]) == admin.where(hints={"same_host": [west["id"]]}) == "lab2@a"
    assert admin.where(hints={"different_host": admin.volume()["id"]}) == "lab2@a"
    assert admin.where(volume_type=admin.type("west", **{"RESKEY:availability_zones": "west"})) == "lab2@a"
    server = lab.settled(lab.boot(availability_zone="west"))["id"]
    assert admin.where(hints={"local_to_instance": server}) == "lab2@a"
    demo = Storage(lab.cloud.demo)
    for hint in ({"same_host": west["id"]}, {"local_to_instance": server}):  # they are another project's
        reason = demo.place_of(demo.volume(hints=hint))
        assert next(iter(hint)) in reason and "lab" not in reason
    zones = demo("GET", "/os-availability-zone")["availabilityZoneInfo"]
    assert [one["zoneName"] for one in zones] == ["nova", "west"]


def test_a_pool_that_is_disabled_troubled_or_down_takes_nothing(cloud):
    lab, admin = cloud(lab1={"a": 900, "b": 10})
    service = {"host": "lab1@a", "binary": "cinder-volume"}
    admin("PUT", "/os-services/disable-log-reason", service | {"disabled_reason": "old"})
    shown = admin("GET", "/os-services?host=lab1&binary=cinder-volume")["services"]
    assert [(one["status"], one["disabled_reason"]) for one in shown] == [("disabled", "old"), ("enabled", None)]
    assert admin.where() == "lab1@b"
    admin("PUT", "/os-services/disable", service | {"host": "lab1"})
    assert "none is enabled" in admin.where()
    admin("PUT", "/os-services/enable", service)
    admin("PUT", "/os-services/enable", service | {"host": "lab9"}, 404)
    assert admin.where(7) == "lab1@a"
    assert admin("GET", "/os-hosts/lab1@a")["host"][0]["resource"]["total_volume_gb"] == "7"
    lab.machines["lab1"].report(pools=(Pool(backend="a", driver="fake", total_gb=9, free_gb=9, trouble="lab1: x"),))
    assert "none is healthy" in admin.where()
    lab.kill("lab1")
    assert "none is on a host that is up" in admin.where()
    assert admin("GET", "/os-services?binary=cinder-volume")["services"][0]["state"] == "down"
