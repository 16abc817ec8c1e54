"""Migrating, draining and evacuating by the command line, on two boxes with the fake driver; and what doctor says
of boxes that are not alike."""

from __future__ import annotations

import json
import sqlite3
from contextlib import closing

import pytest
from msgspec.structs import replace

from nova0.cli.checks.reports import unlike, unprotected
from nova0.objects.host import Hardware, HostState
from tests.unit.cli.test_up import box as box  # a fixture

ADMIN = {"OS_CLOUD": "nova0-admin"}


@pytest.fixture
def boxes(box):
    one, two = box("one"), box("two")
    one.up(NOVA0_FAKE__DELAYS="migrate:600")
    token = one.json("token", "--host", "two")["token"]
    two.run("join", "-", "--fake", "--daemon", "--host", "two", typed=token, NOVA0_FAKE__FAIL="migrate:stubborn")
    one.wait(lambda: "two" in one.run("undrain", "two", code=None).stdout)
    return one, two


def places(one):
    return {row["name"]: (row["host"], row["status"]) for row in json.loads(one.run("ps", "--json", **ADMIN).stdout)}


@pytest.mark.full
def test_a_host_is_drained_in_several_goes_and_filled_again(boxes):
    one, _ = boxes
    for name in ("runs", "off", "rescued", "stubborn"):
        one.run("launch", "tiny", name, "--host", "two", **ADMIN)
    one.run("stop", "off", **ADMIN)
    rescued = json.loads(one.run("rescue", "rescued", "--json", **ADMIN).stdout)["id"]
    first = one.run("drain", "two", code=1)
    assert sorted(first.stdout.splitlines()) == ["off is on one", "runs is on one"]
    for words in (f"`nova0 unrescue {rescued}` first", "Use --restart", "2 servers remain"):
        assert words in " ".join(first.stderr.split())
    assert "No valid host" in one.run("launch", "tiny", "new", "--host", "two", code=1, **ADMIN).stderr
    one.run("unrescue", "rescued", **ADMIN)
    one.run("resize", "rescued", "m1.small", **ADMIN)
    assert f"`nova0 resize {rescued} --confirm`" in " ".join(one.run("drain", "two", code=1).stderr.split()), (
        "its old disk is here"
    )
    one.run("resize", "--confirm", "rescued", **ADMIN)
    second = one.run("drain", "two", "--restart").stdout
    assert "stubborn was restarted on one" in second and "two is empty" in second
    assert (places(one)["off"], places(one)["stubborn"]) == (("one", "SHUTOFF"), ("one", "ACTIVE"))

    assert one.run("undrain", "two").stdout == "two accepts servers again\n"
    assert one.json("migrate", "off", "two")["host"] == "two"
    assert "no live migration is in progress" in one.run("migrate", "runs", "--abort", code=1).stderr
    for how, host in (("--abort", "one"), ("--force-complete", "two")):
        one.run("migrate", "runs", "--no-wait")
        one.wait(lambda: "live migrations in progress" in one.run("upgrade-check").stdout)
        one.wait(lambda how=how: one.run("migrate", "runs", how, code=None).returncode == 0)
        one.wait(lambda host=host: places(one)["runs"] == (host, "ACTIVE"))


@pytest.mark.full
def test_a_storage_box_is_drained_and_then_leaves(box):
    one, two = box("one"), box("two")
    one.up()
    token = one.json("token", "--host", "two")["token"]
    two.run("join", "-", "--fake", "--daemon", "--host", "two", typed=token, NOVA0_VOLUME_BACKENDS="a:fake,b:fake")
    one.wait(lambda: "two" in one.run("undrain", "two", code=None).stdout)
    one.run("drain", "one")
    for name in ("data", "held"):
        one.run("volume", "create", name, "1")
    one.run("volume", "snapshot", "data", "kept")
    assert "none is enabled" in " ".join(one.run("volume", "migrate", "data", "one", code=1).stderr.split())
    assert one.run("volume", "migrate", "data", "two").stdout.startswith("data is in two@")
    one.run("launch", "tiny", "web")
    one.run("undrain", "one")
    one.run("migrate", "web", "one")  # The scheduler could choose either host, but two must have only volumes.
    one.run("volume", "attach", "held", "web")
    one.run("rescue", "web")
    first = one.run("drain", "two", code=1)
    assert "volume data is in one@fake" in first.stdout
    assert "which is rescued" in " ".join(first.stderr.split()) and "1 volume remain" in " ".join(first.stderr.split())
    one.run("unrescue", "web")
    assert "volume held is in one@fake\ntwo is empty" in one.run("drain", "two").stdout
    two.run("leave", "--yes")
    one.run("volume", "revert", "data", "--yes")


@pytest.mark.full
def test_a_dead_host_is_evacuated_only_when_it_is_fenced_and_a_person_knows_what_is_lost(boxes):
    one, two = boxes
    one.run("launch", "tiny", "web", "--host", "two", **ADMIN)
    assert [row["level"] for row in one.json("status")] == ["ok"] * 5
    assert "nova0 drain two" in one.run("evacuate-host", "two", code=1).stderr
    two.run("down")
    one.wait(lambda: "nova0 fence two" in one.run("evacuate-host", "two", code=1).stderr)
    assert "not up: two/host" in one.run("upgrade-check").stdout
    one.run("fence", "two")
    assert "losing all data" in " ".join(one.run("evacuate-host", "two", code=2).stderr.split())
    assert one.run("evacuate-host", "two", "--yes").stdout == "web is on one\n"
    two.run("up", "--daemon")
    two.wait(lambda: two.json("ps", "--local") == [])

    one.run("down")
    with closing(sqlite3.connect(one.state / "store.sqlite")) as store:
        store.execute("PRAGMA user_version = 9999")
    assert "schema 9999" in " ".join(one.run("upgrade-check", code=1).stdout.split())


def test_doctor_names_the_odd_box_and_what_leaving_it_out_would_gain():
    hardware = Hardware(cpu_mode="baseline", cpu_features=("aes", "avx2", "sse2"))
    new = HostState(host="a", hypervisor_hostname="a", hypervisor_type="QEMU", hypervisor_version=8_000_001,
                    virt_type="kvm", arch="x86_64", vcpus=1, memory_mb=1, disk_gb=1, hardware=hardware)  # fmt: skip
    assert unlike([new, replace(new, host="b", hypervisor_version=8_000_000)]) == []
    old = replace(new, host="old", hypervisor_version=7_002_000, hardware=replace(hardware, cpu_features=("sse2",)))
    assert [finding.found for finding in unlike([new, replace(new, host="slow", virt_type="qemu"), old])] == [
        "old: older than QEMU 8.0 of a",
        "old: prevents new servers on all hosts from using aes, avx2",
        "slow: qemu x86_64, unlike most hosts",
    ]
    stored = [replace(new, host=host, shared_storage=digit * 12) for host, digit in ("a1", "b1", "c2")]
    assert [finding.found for finding in unprotected([*stored, old])] == [
        "c: no other host has the same shared storage"
    ]


@pytest.mark.full
def test_nobody_is_asked_before_an_evacuation_that_loses_nothing_and_doctor_misses_the_fencing(box, tmp_path):
    one, two = box("one"), box("two")
    (tmp_path / "shared").mkdir()
    options = {"NOVA0_SHARED_STORAGE_PATH": str(tmp_path / "shared"), "NOVA0_AUTO_EVACUATE": "true"}
    one.up(**options)
    token = one.json("token", "--host", "two")["token"]
    two.run("join", "-", "--fake", "--daemon", "--host", "two", typed=token, **options)
    one.wait(lambda: "two" in one.run("undrain", "two", code=None).stdout)
    one.run("launch", "tiny", "web", "--host", "two", **ADMIN)
    two.run("down")
    two.run("up", "--daemon", **options)  # it reports at its start
    one.wait(lambda: "two: servers there opt into" in " ".join(one.run("doctor", code=None).stdout.split()))
    two.run("down")
    one.wait(lambda: one.run("fence", "two", code=None).returncode == 0)
    assert one.run("evacuate-host", "two").stdout == "web is on one\n"
