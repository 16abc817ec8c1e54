"""Replicated servers survive pulled plugs, as in docs/tutorial/three-machines.md. The tests share one cloud.

With `-s`, the tests print each outage.
"""

import json
import time

import pytest

from tests.faults.ceph_site import full_pool
from tests.vm import popular_images, replicated_site
from tests.vm.conftest import KEPT
from tests.vm.hosts import run
from tests.vm.replicated_site import DatabaseWriter, FileWriter
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.long, pytest.mark.timeout(7200)]
IMAGES = (("tiny", "vm"), ("box", "container"))


@pytest.fixture(scope="module")
def site(switch, capability_cache, tiny_image, root_filesystems, tmp_path_factory):
    with replicated_site.running(switch, capability_cache, tiny_image.manifest.parent) as made:
        made.do("image", "add", root_filesystems["exe"], "--name", "box")
        archive = tmp_path_factory.mktemp("oci") / "postgres.tar"
        image = popular_images.build(KEPT / "popular", "postgres")["postgres"]
        run("skopeo", "copy", f"oci:{image}", f"oci-archive:{archive}", timeout_s=300)
        made.do("image", "add", archive, "--name", "postgres")
        yield made


@pytest.fixture(scope="module")
def writers(site):
    made = [FileWriter(site, name, site.launch_replicated(image, name, "--host", "lab3")) for image, name in IMAGES]
    made.append(
        DatabaseWriter(site, "db", site.launch_replicated("postgres", "db", *DatabaseWriter.OPTIONS, "--host", "lab3"))
    )
    yield made
    for one in made:
        one.stop()


@pytest.fixture
def writing(site, writers):
    site.wait_until_whole()
    for one in writers:
        one.start()
    return writers


def wait_for_evacuation(site, writers, host, began):
    """Wait until the guests of a failed host run elsewhere, and verify the records of all guests."""
    others = site.hosts.keys() - {host}
    names = {one.name for one in writers}
    wait_until(lambda: set().union(*map(site.running, others)) >= names, site.listed, timeout_s=400, interval_s=2)
    print(f"all guests run {time.monotonic() - began:.0f} s after the failure of {host}", flush=True)
    for one in writers:
        one.start()


def assert_each_runs_once(site, writers):
    found = sorted(name for host in site.hosts for name in site.running(host))
    assert [found.count(one.name) for one in writers] == [1] * len(writers)


def gather(site, writers, host):
    for one in writers:
        if site.listed()[one.name]["host"] != host:
            site.admin("migrate", one.name, host, "--cold")
            one.start()


def cut_and_recover(site, writers, host):
    print(f"{host} loses its power, and the leader is {site.leader()}")
    began = time.monotonic()
    site.cut(host)
    wait_for_evacuation(site, writers, host, began)
    wait_until(lambda: "the Ceph pool is degraded" in site.doctor(), site.doctor, timeout_s=200, interval_s=3)
    site.power_on(host)
    site.wait_until_whole()
    assert_each_runs_once(site, writers)


def test_the_servers_of_a_host_without_power_start_elsewhere(site, writing):
    assert all(site.listed()[one.name]["replicated"] for one in writing)
    cut_and_recover(site, writing, site.listed()["vm"]["host"])


@pytest.mark.parametrize("image", [image for image, _ in IMAGES])
def test_an_existing_server_is_converted_in_both_directions(site, image):
    def volume_types():
        listed, id = json.loads(site.do("volume", "list", "--json")), site.listed()["old"]["id"]
        return [one["volume_type"] for one in listed if id in str(one["attachments"])]

    site.wait_until_whole()
    writer = FileWriter(site, "old", json.loads(site.do("launch", image, "old", "--lan", "--json"))["lan_address"])
    site.do("volume", "create", "old-data", 1, "--server", "old")
    site.do("volume", "attach", "old-data", "old")
    writer.start()
    assert "Use --restart" in site.refusal("lab1", "replicate", "old")
    site.do("replicate", "old", "--restart")
    assert volume_types() == ["replicated"] * 2 and site.listed()["old"]["replicated"]
    assert "shelved" not in site.do("image", "list")
    writer.start()
    site.do("replicate", "old", "--off", "--restart")
    assert volume_types() == ["__DEFAULT__"] * 2 and not site.listed()["old"]["replicated"]
    writer.start()
    writer.stop()
    site.do("rm", "old")
    wait_until(lambda: not site._run("lab1", ("volume", "rm", "old-data", "--yes"), 60, "").returncode, interval_s=1)


def test_a_drain_copies_no_disk_and_the_servers_come_back(site, writing):
    host = site.listed()["vm"]["host"]
    said = site.admin("drain", host, "--restart")
    assert "is empty" in said and site.listed()["vm"]["host"] != host
    writing[0].goes_on()
    assert f"vm is on {host}" in site.admin("undrain", host, "--move-back")
    writing[0].goes_on()


def test_the_servers_of_the_leaders_machine_start_elsewhere(site, writing):
    leader = site.leader()
    gather(site, writing, leader)
    cut_and_recover(site, writing, leader)


def test_a_host_that_is_only_cut_off_stops_writing(site, writing):
    host, began = site.listed()["vm"]["host"], time.monotonic()
    site.hosts[host].set_link(is_connected=False)
    site.off.add(host)
    wait_for_evacuation(site, writing, host, began)
    assert not site.running(host)
    site.hosts[host].set_link(is_connected=True)
    site.off.remove(host)
    site.wait_until_whole()
    assert_each_runs_once(site, writing)


def test_a_restart_of_nova0_powers_off_no_guest(site, writing):
    host = site.listed()["vm"]["host"]
    assert "will be powered off in" in site._run(host, ("down",), 120, "").stderr
    site.nova0(host, "up", "--daemon")
    writing[0].goes_on()
    site.wait_until_whole()
    site.nova0(host, "down", "--suspend-evacuation")
    assert not (site.hosts[host].state_dir / "instances-records/lease").exists()
    for _ in range(45):  # Together, these records take longer than two leases.
        writing[0].goes_on()
    site.nova0(host, "up", "--daemon")
    site.wait_until_whole()
    assert site.listed()["vm"]["host"] == host
    wait_until((site.hosts[host].state_dir / "instances-records/lease").exists)


def test_any_two_machines_bring_back_the_servers_after_a_power_cut_of_all(site, writing):
    host, began = site.listed()["vm"]["host"], time.monotonic()
    site.cut(*site.hosts)
    site.power_on(*(site.hosts.keys() - {host}))
    wait_for_evacuation(site, writing, host, began)
    site.power_on(host)
    site.wait_until_whole()
    assert_each_runs_once(site, writing)


@pytest.mark.parametrize("remedy", ["free space", "grow"])
def test_a_power_cut_while_the_pool_is_full_loses_no_record(site, writing, remedy):
    def refusals():
        logs = (one.state_dir / "log/controller.log" for one in site.hosts.values())
        return sum(one.read_text(errors="replace").count("pool replicated is full") for one in logs)

    gather(site, writing, "lab3")
    with full_pool(site.ceph):
        wait_until(lambda: "is full" in site.doctor(), site.doctor, timeout_s=200, interval_s=3)
        began, before = time.monotonic(), refusals()
        site.cut("lab3")
        wait_until(lambda: refusals() > before, "the evacuation waits", timeout_s=400, interval_s=2)
        if remedy == "grow":
            site.power_on("lab3")
            site.wait_until_whole()
            site.admin("ceph", "grow", "11G")
    wait_for_evacuation(site, writing, "no host" if remedy == "grow" else "lab3", began)
    site.power_on(*site.off)
    site.wait_until_whole()
    assert_each_runs_once(site, writing)


def test_an_empty_host_replaces_a_dead_one_and_takes_over_from_the_next(site, writing):
    gather(site, writing, "lab3")
    began = time.monotonic()
    site.cut("lab3")
    wait_for_evacuation(site, writing, "lab3", began)
    site.admin("evict", "lab3", "--yes")
    site.reinstall("lab3", site.admin("token", "--role", "controller").split()[-1])
    wait_until(lambda: "nova0 ceph replace lab3" in site.doctor(), site.doctor, timeout_s=200, interval_s=3)
    site.admin("ceph", "replace", "lab3", "--yes")
    site.wait_until_whole()
    cut_and_recover(site, writing, site.listed()["vm"]["host"])


def test_thirty_power_cuts_lose_no_record(site, writing):
    for number in range(30):
        if number % 5 == 4:
            began = time.monotonic()
            site.cut(*site.hosts)
            site.power_on(*site.hosts)
            wait_for_evacuation(site, writing, "all hosts", began)
            site.wait_until_whole()
            assert_each_runs_once(site, writing)
        else:
            victim = site.leader() if number % 5 == 3 else site.listed()[writing[number % 5].name]["host"]
            cut_and_recover(site, writing, victim)
    print({one.name: len(one.acknowledged) for one in writing})
