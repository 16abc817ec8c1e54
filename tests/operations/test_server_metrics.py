"""An hour of samples for each server, from its own host alone."""

from __future__ import annotations

import time

import pytest

from nova0.controller.compute import metrics as samples
from nova0.objects.diagnostics import GuestCounters
from tests.listening import PATH, Listener
from tests.waiting import wait_until

RATES = ["cpu_percent", *(f"{name}_bytes_per_s" for name in ("disk_read", "disk_write", "net_rx", "net_tx"))]


@pytest.fixture
def server(world):
    world.only("lab1")
    return world.boot()


def shown(world, server):
    return world.users.reader.get(f"/nova0/v1/servers/{server}/metrics").json()["metrics"]


def sample(world):
    metrics = world.machines["ctl"].metrics
    metrics.sample()
    metrics._asking.join(raise_error=True)


def says(world, monkeypatch, host, counters):
    monkeypatch.setattr(world.machines[host].driver, "counters", lambda: counters)
    monkeypatch.setattr(world.machines[host].guests.records, "get", lambda uuid: True)


def test_a_reader_of_its_project_gets_samples_and_a_change_for_new_ones(world, server, option):
    assert shown(world, server) == {"interval_s": 60, "samples": []}
    option("server_metrics_interval", 1)
    metrics = world.machines["ctl"].metrics
    metrics.stop()
    with Listener(world.users.demo.get(PATH, stream=True)) as listener:
        metrics.start()
        listener.hears("metrics")
        listener.hears("metrics")
        metrics.stop()
    first, second, *_ = shown(world, server)["samples"]
    assert first.keys() == {"at", "memory_mib", *RATES} and [first[name] for name in RATES] == [None] * 5
    assert first["at"] < second["at"] == pytest.approx(time.time(), abs=30)
    assert all(second[name] > 0 for name in RATES) and second["cpu_percent"] < 100 and 0 < second["memory_mib"] < 64
    assert world.users.stranger.get(f"/nova0/v1/servers/{server}/metrics").status_code == 404


def test_counters_that_go_back_or_are_another_hosts_give_no_rate(world, server, monkeypatch):
    def after(host, cpu_ns, rx):
        with monkeypatch.context() as patch:
            says(world, patch, host, {server: GuestCounters(cpu_ns=cpu_ns, net_rx_bytes=rx)})
            sample(world)
        last = shown(world, server)["samples"][-1]
        assert last["memory_mib"] is last["disk_read_bytes_per_s"] is None
        return last["cpu_percent"], last["net_rx_bytes_per_s"]

    after("lab1", 5, 100)
    assert after("lab1", 10**15, 100) == (100, 0)
    assert after("lab1", 10**15, 50) == (0, None)  # an interface was detached
    assert after("lab1", 7, 900) == (None, None)  # a reboot
    world.only("lab2")
    world.do(server, "os-migrateLive", {"host": None, "block_migration": "auto"})
    assert after("lab2", 8, 1000) == (None, None)


def test_a_host_speaks_only_of_its_own_and_nonsense_stops_no_other(world, server, monkeypatch):
    world.only("lab2")
    other = world.boot()
    for counters in ({server: GuestCounters(memory_mib=7777)}, {other: GuestCounters(memory_mib=-1)}):
        with monkeypatch.context() as patch:
            says(world, patch, "lab2", counters)
            sample(world)
    assert [one["memory_mib"] < 64 for one in shown(world, server)["samples"]] == [True, True]
    assert shown(world, other)["samples"] == []


def test_sixty_are_kept_for_an_hour_and_go_with_their_server(world, server, monkeypatch):
    for _ in range(65):
        sample(world)
    times = [one["at"] for one in shown(world, server)["samples"]]
    assert len(times) == 60 and times == sorted(times)
    monkeypatch.setattr(samples, "KEPT_S", -1)
    assert shown(world, server)["samples"] == []
    world.ask(server, "delete", "DELETE", "")
    wait_until(lambda: world.request("GET", f"/nova0/v1/servers/{server}/metrics").status_code == 404)
    sample(world)
    assert world.machines["ctl"].metrics._rings == {}
