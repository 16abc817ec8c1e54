"""Follows docs/how-to/replicated-storage.md with a real Ceph and simulated guests. The tests share one cloud."""

import shutil
import subprocess

import gevent
import pytest

from tests import stores
from tests.faults import ceph_site
from tests.faults.ceph_site import Writer
from tests.faults.lab import tracebacks
from tests.waiting import wait_until

pytestmark = [pytest.mark.root, pytest.mark.once, pytest.mark.timeout(1500)]


@pytest.fixture(scope="module")
def site():
    with ceph_site.running() as made:
        made.add_host()
        yield made
        assert not tracebacks(made.all)


@pytest.fixture
def cloud(site):
    if site.status()["status"] != "running":
        while len(site.all) < 3:
            site.add_host()
        site.first.run("addon", "enable", "ceph", "--size", "4G")
    site.wait_until_safe()
    return site


@pytest.fixture
def device(site):
    subprocess.run(["truncate", "-s", "5G", image := site.folder / "device.img"], check=True)
    name = subprocess.run(["losetup", "--find", "--show", image], capture_output=True, text=True, check=True).stdout
    yield name.strip()
    subprocess.run(["losetup", "--detach", name.strip()], check=True)
    image.unlink()


def refusal(site, *words, code=1):
    return " ".join(site.first.run(*words, code=code).stderr.split())


@pytest.mark.full
def test_the_setup_checks_every_host_and_survives_a_crash(site, device):
    first, enable = site.first, ("addon", "enable", "ceph")
    assert "needs 3 to 64 hosts, and has 2" in refusal(site, *enable, "--size", "4G")
    third = site.add_host()
    subprocess.run(["mke2fs", "-q", "-t", "ext4", device], check=True)
    said = refusal(site, *enable, "--size", "40G", "--host", "lab1", "--host", "lab2:/proc", "--host", f"lab3:{device}")
    assert "lab1: " in said and "needs 40" in said and "lab2: /proc is on proc" in said and "(ext4)" in said
    assert "use --size" in refusal(site, *enable) and "between 4G and 128T" in refusal(site, *enable, "--size", "1G")
    assert "already disabled" in first.run("addon", "disable", "ceph").stdout
    assert "does not apply to heat" in refusal(site, "addon", "enable", "heat", "--size", "4G", code=2)
    assert not any((one.state / "ceph").exists() for one in site.all) and site.status()["status"] == "disabled"

    for machine, point in ((site.all[1], "ceph.monitor_formatted"), (third, "ceph.osd_formatted")):
        machine.run("down")
        machine.run("up", "--daemon", NOVA0_CRASH_AT=point)
    command = gevent.spawn(first.run, *enable, "--size", "4G")
    for machine in site.all[1:]:
        wait_until(lambda one=machine: "killed by signal 9" in one.log("up"), "the crash", timeout_s=120)
        machine.cut_power()
        assert "setup is unfinished" in first.run("ceph", "status", code=1).stdout
        machine.power_on()
    done = command.get()
    assert "1 GiB of memory" in done.stderr and "of 3 GiB" in done.stdout
    site.wait_until_safe()
    pids = [one.daemons() for one in site.all]
    assert "one host may fail" in first.run(*enable, "--size", "4G").stdout
    assert "nova0 ceph grow" in refusal(site, *enable, "--size", "5G")
    third.run("down")
    third.run("up", "--daemon")
    assert [one.daemons() for one in site.all] == pids and all(len(one) == 3 for one in pids)
    assert "nova0 ceph rm" in third.run("leave", "--yes", code=1).stderr


@pytest.mark.full
def test_only_volumes_of_the_type_use_the_pool_and_they_cannot_overfill_it(cloud):
    first = cloud.first
    first.run("volume", "create", "plain", "1")
    first.run("volume", "create", "kept", "2", "--type", "replicated")
    assert "capacity" in refusal(cloud, "volume", "create", "large", "2", "--type", "replicated")
    assert cloud.status()["provisioned_gb"] == 2
    assert "newest_map" in first.ceph("tell", "osd.0", "status")  # The pool's poll would hang without this answer.
    assert "still has volumes (1)" in refusal(cloud, "addon", "disable", "ceph")
    first.run("volume", "rm", "plain", "kept", "large", "--yes")


@pytest.mark.full
def test_a_full_pool_is_reported_can_grow_and_loses_no_write(cloud):
    first, writer = cloud.first, Writer(cloud, cloud.first)
    with ceph_site.full_pool(first.ceph):
        wait_until(lambda: "is full" in cloud.issues(), cloud.issues, timeout_s=120, interval_s=2)
        assert "nova0 ceph grow SIZE" in cloud.issues()
        first.run("ceph", "grow", "5G")
    writer.wait()
    writer.verify(first)


@pytest.mark.full
def test_growth_and_restarts_keep_the_writes_going(cloud):
    writer, pids = Writer(cloud, cloud.first), cloud.all[1].daemons()
    cloud.first.run("ceph", "grow", "6G")
    wait_until(lambda: cloud.status()["capacity_gb"] >= 4, cloud.status, interval_s=2)
    assert {one["size_bytes"] for one in cloud.status()["disks"]} == {6 << 30}
    assert not set(pids) & set(cloud.all[1].daemons())
    print("the longest pause during the restarts:", writer.wait())
    assert "cannot shrink" in refusal(cloud, "ceph", "grow", "4G")
    writer.verify(cloud.all[2])


@pytest.mark.long
def test_power_cuts_lose_no_flushed_write_and_ceph_starts_without_the_controller(cloud):
    first, second, third = cloud.all[:3]
    writer = Writer(cloud, second)
    third.cut_power()
    print("the longest pause after a power cut:", writer.wait())
    wait_until(lambda: "degraded" in cloud.issues(), cloud.issues, interval_s=1)
    wait_until(lambda: cloud.status()["data"] == "degraded", cloud.status, timeout_s=120, interval_s=2)
    assert cloud.status()["capacity_gb"] <= 0.85 * cloud.status()["disks"][0]["size_bytes"] / 2**30
    assert "the copy on lab2 is needed" in refusal(cloud, "ceph", "replace", "lab2", "--yes")
    assert "no host can restart" in refusal(cloud, "ceph", "restart")
    third.power_on()
    cloud.wait_until_safe()
    for one in (first, third, second):
        one.cut_power()
    for one in (second, third):
        one.power_on()
    writer.verify(third)
    first.power_on()
    cloud.wait_until_safe()


@pytest.mark.long
@pytest.mark.parametrize("moved", [1, 3])
def test_ceph_follows_new_addresses(cloud, moved):
    writer, machines = Writer(cloud, cloud.first), cloud.all[:3][-moved:]
    writer.stop()
    for one in machines:
        one.cut_power()
        one.move_to(f"192.0.2.{moved}{one.name[-1]}")
    for one in machines:
        one.power_on()
    cloud.wait_until_safe()
    writer.verify(machines[-1])


@pytest.mark.long
def test_a_new_monitor_joins_at_the_address_of_one_that_ran_for_long(cloud):
    first, second, third = cloud.all[:3]
    third.run_clients(count=300)  # Each connection raises the sequence number that its monitor sends to the others.
    for machine in (first, second):
        before = set(machine.daemons())
        subprocess.run(["pkill", "-f", f"^ceph-mon .*{machine.state}/"], check=True)
        wait_until(lambda one=machine, old=before: set(one.daemons()) - old, "the monitor restarts", interval_s=1)
        cloud.wait_until_safe()
    first.run("ceph", "replace", "lab3", "--yes")
    cloud.wait_until_safe()
    assert "adding Ceph's monitor to the map" in third.log("host")


@pytest.mark.long
def test_disks_and_hosts_are_replaced(cloud, device):
    first, second, third = cloud.all[:3]
    writer = Writer(cloud, first)
    second.cut_power()
    shutil.rmtree(next(second.state.glob("ceph/*/osd")))
    second.power_on()
    wait_until(lambda: "nova0 ceph replace lab2" in cloud.issues(), cloud.issues, interval_s=1)
    assert not list(second.state.glob("ceph/*/osd*"))
    wait_until(lambda: cloud.status()["data"] == "degraded", cloud.status, timeout_s=120, interval_s=2)
    first.run("ceph", "replace", "lab2", "--disk", device, "--yes")
    cloud.wait_until_safe()
    assert not list(second.state.glob("ceph/*/disk.img"))
    assert f"{device} of lab2 cannot grow" in first.run("ceph", "grow", "6G").stderr
    cloud.wait_until_safe()

    assert "Only 2 copies would remain" in refusal(cloud, "ceph", "rm", "lab2", "--yes")
    third.cut_power()
    wait_until(lambda: cloud.status()["data"] == "degraded", cloud.status, timeout_s=120, interval_s=2)
    wait_until(lambda: "lab3: the host is unreachable" in refusal(cloud, "ceph", "grow", "7G"), interval_s=1)
    first.run("ceph", "rm", "lab3", "--yes")
    assert "has only 2 hosts" in cloud.issues()
    fourth = cloud.add_host()
    assert "is down" not in first.run("ceph", "add", "lab4").stdout
    third.power_on()
    cloud.wait_until_safe()
    assert not (third.state / "ceph").exists() and not third.daemons()

    first.run("ceph", "add", "lab3")
    cloud.wait_until_safe()
    assert f"{device} of lab2 keeps readable data" in first.run("ceph", "rm", "lab2", "--yes").stderr
    cloud.wait_until_safe()
    assert {one["host"] for one in cloud.status()["disks"] if one["has_monitor"]} == {"lab1", "lab3", "lab4"}
    with open(device, "rb") as erased:
        assert not any(erased.read(1 << 20))
    writer.wait()
    writer.verify(fourth)


@pytest.mark.long
def test_a_database_from_before_the_setup_adopts_the_cluster_and_the_removal_leaves_nothing(cloud):
    first, ids = cloud.first, [one["id"] for one in cloud.status()["disks"]]
    writer = Writer(cloud, first)
    first.run("down")
    for table in ("ceph_cluster", "ceph_member"):
        stores.sql(first.state / "store.sqlite", f"DELETE FROM {table}")
    first.run("up", "--daemon")
    wait_until(lambda: "does not know the Ceph disk" in cloud.issues(), cloud.issues, timeout_s=120, interval_s=1)
    first.run("addon", "enable", "ceph")
    assert [one["id"] for one in cloud.status()["disks"]] == ids
    writer.verify(first)
    first.run("addon", "disable", "ceph")
    assert not any(one.daemons() or (one.state / "ceph").exists() for one in cloud.all)
    wait_until(lambda: cloud.issues() == "[]", cloud.issues, interval_s=1)
    assert "replicated" not in str(cloud.get("block-storage", "/types"))
