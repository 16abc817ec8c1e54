"""The history of servers, volumes and hosts, and the issues about their full disks."""

import errno
import os
import time

import pytest

from nova0.controller.compute.usage_history import archive, full_disks
from nova0.controller.compute.usage_history.full_disks import GIB
from nova0.controller.db.compute_tables import HostRow
from nova0.host.compute import load
from nova0.mesh.errors import UnknownMethod
from nova0.objects.diagnostics import FileSystem, GuestCounters
from tests.operations.test_server_metrics import sample, says
from tests.operations.test_server_volumes import attach

LIVE_MIGRATION = {"host": None, "block_migration": "auto"}


@pytest.fixture
def server(world):
    world.only("lab1")
    yield world.boot()
    world.clear()
    sample(world)


@pytest.fixture
def report(world, monkeypatch):
    def report(server, *file_systems, host="lab1", **counters):
        with monkeypatch.context() as patch:
            says(world, patch, host, {server: GuestCounters(file_systems=file_systems, **counters)})
            sample(world)

    return report


def history(world, path, span):
    return world.request("GET", f"/nova0/v1/{path}/metrics?range={span}").json()["metrics"]


def issues(user):
    return [(one["what"], one["server"]) for one in user.get("/nova0/v1/health-issues").json()["health_issues"]]


def test_the_history_outlasts_a_restart_and_a_migration_and_ends_with_its_server(world, server, report):
    path = world.controller_dir / "history/servers" / server
    archive.append(path, [(time.time() - 200 * 86_400, *[7] * 8)])
    report(server, FileSystem("/", 10, 100), memory_mib=10)
    world.crash("ctl", returns=True)
    world.only("lab2")
    world.do(server, "os-migrateLive", LIVE_MIGRATION)
    report(server, FileSystem("/", 30, 100), host="lab2", memory_mib=30)
    year = history(world, f"servers/{server}", "year")
    assert [one["memory_mib"] for one in year["samples"]] in ([7, 20], [7, 10, 30])
    assert year["current"]["disk_used_bytes"] == 30 and year["interval_s"] == 43_200
    assert year["file_systems"] == [{"path": "/", "used_bytes": 30, "total_bytes": 100}]
    assert world.request("GET", f"/nova0/v1/servers/{server}/metrics?range=decade").status_code == 400
    world.do(server, "os-stop")
    sample(world)
    assert history(world, f"servers/{server}", "hour")["current"] is None
    world.do(server, "forceDelete")
    world.machines["ctl"].metrics.run_once()
    assert not path.exists()


def test_the_default_hour_includes_the_minutes_before_a_restart(world, server):
    archive.append(
        world.controller_dir / "history/servers" / server, [(time.time() - s, *[7] * 8) for s in (4000, 600)]
    )
    sample(world)
    saved, new = world.request("GET", f"/nova0/v1/servers/{server}/metrics").json()["metrics"]["samples"]
    assert saved["memory_mib"] == 7 and saved.keys() == new.keys() and "disk_used_bytes" not in new


def test_a_reset_deletes_all_history(world, server):
    sample(world)
    (metrics := world.machines["ctl"].metrics).save(everything=True)
    assert (world.controller_dir / "history/hosts/lab1").exists()
    metrics.clear()
    assert history(world, "hosts/lab1", "year")["samples"] == [] and not (world.controller_dir / "history").exists()


def test_members_see_only_their_own_projects(world, server):
    attach(world, server, volume := world.new_volume())
    sample(world)
    sample(world)
    reader, stranger = world.users.reader, world.users.stranger
    for kind, id in (("servers", server), ("volumes", volume)):
        [found] = reader.get(f"/nova0/v1/metrics/{kind}").json()[kind]
        assert found["id"] == id and found["disk_write_bytes_per_s"] is not None
        assert reader.get(f"/nova0/v1/{kind}/{id}/metrics?range=day").json()["metrics"]["samples"]
        assert stranger.get(f"/nova0/v1/{kind}/{id}/metrics?range=day").status_code == 404
        assert stranger.get(f"/nova0/v1/metrics/{kind}").json() == {kind: []}
        assert stranger.get(f"/nova0/v1/metrics/{kind}?all_projects=true").status_code == 403
    assert [reader.get(f"/nova0/v1/{path}").status_code for path in ("hosts/lab1/metrics", "metrics/prometheus")] == [
        403
    ] * 2
    assert history(world, "hosts/lab1", "week")["current"]["cpu_percent"] > 0
    assert world.request("GET", "/nova0/v1/hosts/nowhere/metrics").status_code == 404


def test_a_host_reports_only_on_the_volumes_of_its_own_servers(world, server, report):
    attach(world, server, volume := world.new_volume())
    [(attachment,)] = world.sql("SELECT id FROM volume_attachment")
    world.only("lab2")
    other, full = world.boot(), FileSystem("/data", 99, 100, attachment)
    for id in (server, other):
        report(id, full, host="lab2", volumes=((attachment, 1, 1),))
    assert [one["disk_used_bytes"] for one in history(world, f"volumes/{volume}", "hour")["samples"]] == [None, None]
    assert issues(world.users.demo) == []
    report(server, FileSystem("/", 1, 10), full, volumes=((attachment, 1, 1),))
    assert history(world, f"volumes/{volume}", "hour")["current"]["disk_used_bytes"] == 99
    assert history(world, f"servers/{server}", "hour")["current"]["disk_used_bytes"] == 1
    assert issues(world.users.demo) == [(f"the file system /data on volume {volume} is nearly full", server)]
    assert issues(world.users.stranger) == []


def test_a_host_of_an_earlier_release_still_has_samples_of_its_servers(world, server, monkeypatch):
    def unknown(driver):
        raise UnknownMethod("host_counters")

    monkeypatch.setattr(load, "host_counters", unknown)
    sample(world)
    assert history(world, f"servers/{server}", "hour")["current"]["memory_mib"] > 0


def test_a_failed_write_is_raised_and_loses_no_sample(world, server, report, monkeypatch):
    def full(*arguments):
        raise OSError(errno.ENOSPC, "No space left on device")

    metrics = world.machines["ctl"].metrics
    report(server, memory_mib=5)
    with monkeypatch.context() as patch, pytest.raises(OSError, match=r"No space left.*history"):
        patch.setattr(os, "pwrite", full)
        metrics.save(everything=True)
    assert history(world, f"servers/{server}", "year")["samples"][0]["memory_mib"] == 5
    world.crash("ctl", returns=True)
    assert history(world, f"servers/{server}", "year")["samples"][0]["memory_mib"] == 5


def test_a_full_file_system_stays_one_issue_until_it_has_space_again(world, server, report, monkeypatch):
    def after(percent):
        report(server, FileSystem("/", percent, 100))
        return issues(world.users.demo)

    expected = [("the file system / is nearly full", server)]
    assert [after(percent) for percent in (89, 91, 89, 99)] == [[], expected, expected, expected]
    world.crash("ctl", returns=True)
    assert issues(world.users.demo) == expected
    report(server)  # The guest reboots.
    assert [issues(world.users.demo), after(86), after(84)] == [expected, expected, []]
    after(95)
    monkeypatch.setattr(full_disks, "MAX_UNSEEN_S", -1)
    report(server)
    assert issues(world.users.demo) == []


def test_a_read_only_file_system_and_a_large_disk_with_free_space_are_no_issue(world, server, report):
    report(server, FileSystem("/", 3900 * GIB, 4000 * GIB), FileSystem("/usr", 9, 9, can_grow=False))
    assert issues(world.users.demo) == []


def test_the_disks_of_the_controller_of_hosts_and_of_pools_are_issues_for_administrators(world, server, monkeypatch):
    def found():
        listed = world.request("GET", "/nova0/v1/health-issues").json()["health_issues"]
        return sorted((one["host"], one["what"]) for one in listed)

    def set_free(free_gb, **more):
        row = world.store.read(lambda: HostRow.known("host", "lab2"))
        pool = (
            row.state["pools"][0] | {"backend": "p", "total_gb": 100, "free_gb": free_gb, "on_state_disk": False} | more
        )
        world.store.write(lambda: HostRow.change({"host": "lab2"}, state=row.state | {"pools": [pool], "disk_gb": 100}))

    def counters(driver):
        return GuestCounters(file_systems=(FileSystem("/s", 95 if driver.host == "lab1" else 5, 100),))

    state, pool = "the disk of the state directory is nearly full", ("lab2", "the volume pool p is nearly full")
    with monkeypatch.context() as patch:
        patch.setattr(load, "host_counters", counters)
        patch.setattr(os, "statvfs", lambda path: os.statvfs_result((1, 1, 100, 0, 0, 0, 0, 0, 0, 255)))
        set_free(5)
        sample(world)
        assert found() == [("ctl", state), ("lab1", state), pool] and issues(world.users.demo) == []
    sample(world)
    set_free(12)
    assert found() == [pool]
    set_free(16)
    assert found() == []
    for on_state_disk, expected in ((False, [pool]), (None, [pool]), (True, [])):  # Both disks have the same size.
        set_free(1, driver="file", on_state_disk=on_state_disk)
        assert found() == expected
    world.machines["lab2"].resources.report()
