"""API processes of their own: any answers anything, a change holds at once in all, and one that dies is replaced."""

from __future__ import annotations

import contextlib
import os
import re
import signal
import time
from pathlib import Path

import gevent
import pytest
import requests

from nova0.controller.db import witness
from tests import listening
from tests.faults.processes import Cloud
from tests.listening import Listener
from tests.postgresql import children
from tests.slowness import slowness
from tests.timing import also_timed
from tests.waiting import wait_until


@pytest.fixture(scope="module")
def cloud(tmp_path_factory):
    made = Cloud(tmp_path_factory.mktemp("cloud"), hosts=2)
    made.controller.options["NOVA0_API__API_WORKERS"] = "2"
    try:
        yield made.start()
    finally:
        made.stop()


def workers(cloud):
    """The pids of the last that began to serve under each number."""
    log = (cloud.controller.state / "controller.log").read_text()
    return [int(pid) for pid in dict(re.findall(r"API worker (\d+) is ready, pid (\d+)", log)).values()]


def state(pid):
    with contextlib.suppress(OSError):
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0]
    return "Z"


class At(requests.Session):
    """A client whose connection is that worker's: the other stands still while it is made."""

    def __init__(self, cloud, pid):
        super().__init__()
        self.url = cloud.url
        self.headers.update(cloud.session.headers)
        [other] = set(workers(cloud)) - {pid}
        os.kill(other, signal.SIGSTOP)
        wait_until(lambda: state(other) == "T", "it stands still")
        self.get("/")
        os.kill(other, signal.SIGCONT)

    def request(self, method, url, **more):
        return super().request(method, self.url + url, timeout=60, **more)


@pytest.fixture
def both(cloud):
    one, other = (At(cloud, pid) for pid in workers(cloud))
    with one, other:
        yield one, other


def log_in(at, password):
    user = {"name": "demo", "domain": {"id": "default"}, "password": password}
    scope = {"project": {"name": "demo", "domain": {"id": "default"}}}
    body = {"auth": {"identity": {"methods": ["password"], "password": {"user": user}}, "scope": scope}}
    return at.post("/identity/v3/auth/tokens", json=body)


def test_each_answers_what_only_the_controller_knows(cloud, both):
    for at in both:
        body = cloud.boot_body("s")
        server = at.post("/v2.1/servers", json=body).json()["server"]["id"]
        cloud.rested(server)
        assert at.get(f"/v2.1/servers/{server}").json()["server"]["host_status"] == "UP"
        assert "output" in at.post(f"/v2.1/servers/{server}/action", json={"os-getConsoleOutput": {}}).json()
        assert at.put(f"/v2.1/servers/{server}", json={"server": {"name": "renamed"}}).ok
        assert "lab2" in at.post("/nova0/v1/schedule/explain", json={"flavor": body["server"]["flavorRef"]}).text
        assert "lab2" in at.get("/mesh/v1/agents").text
        for method, status in (("host_state", 403), ("none", 404)):
            assert at.post("/mesh/v1/call", json={"agent": "compute@lab1", "method": method}).status_code == status


def test_a_host_hears_at_once_of_a_vpns_clients(cloud, both):
    """Its own comparison with the store comes every half minute, and can't be in time for all."""
    one, other = both
    vpn = one.post("/nova0/v1/vpns", json={"vpn": {}}).json()["vpn"]
    path = f"/nova0/v1/vpns/{vpn['id']}"
    for name in "ABC":
        assert other.post(f"{path}/clients", json={"client": {"name": name, "public_key": f"{name * 41}BA="}}).ok
        wait_until(lambda: one.get(path).json()["vpn"]["status"] != "PENDING", "its host has answered")
    assert one.delete(path).ok


def test_a_token_taken_back_at_one_is_refused_by_the_other_at_once(cloud, both):
    one, other = both
    token = log_in(one, (cloud.controller.state / "secrets/demo.password").read_text()).headers["X-Subject-Token"]
    assert other.get("/v2.1/servers", headers={"X-Auth-Token": token}).ok
    assert one.delete("/identity/v3/auth/tokens", headers={"X-Subject-Token": token}).ok
    assert other.get("/v2.1/servers", headers={"X-Auth-Token": token}).status_code == 401


def test_failed_log_ins_are_counted_together(both):
    assert [log_in(at, "wrong").status_code for at in both * 3] == [401] * 6
    assert log_in(both[0], "wrong").elapsed.total_seconds() >= 2


def test_a_quota_holds_when_both_are_asked_at_once(cloud, both):
    assert both[0].put(f"/network/v2.0/quotas/{cloud.project}", json={"quota": {"network": 12}}).ok
    asking = [
        gevent.spawn(
            lambda at=at: [at.post("/network/v2.0/networks", json={"network": {}}).status_code for _ in range(10)]
        )
        for at in both
    ]
    assert sorted(status for one in asking for status in one.get()) == [201] * 11 + [409] * 9


def test_a_zone_made_at_one_counts_for_the_next_boot_at_the_other(cloud, both):
    one, other = both
    for server in {cloud.rested(cloud.boot())["id"], *cloud.servers()}:  # the scheduler has read its hosts
        assert cloud.delete(server)
    assert not cloud.check()
    made = one.post("/v2.1/os-aggregates", json={"aggregate": {"name": "a", "availability_zone": "cellar"}}).json()
    assert one.post(f"/v2.1/os-aggregates/{made['aggregate']['id']}/action", json={"add_host": {"host": "lab2"}}).ok
    body = {"server": cloud.boot_body("s")["server"] | {"availability_zone": "cellar"}}
    assert cloud.rested(other.post("/v2.1/servers", json=body).json()["server"]["id"])["OS-EXT-SRV-ATTR:host"] == "lab2"


def test_what_is_written_to_placement_at_one_counts_at_the_other_and_after_a_restart(tmp_path):
    """With a move's claim, which is its migration's."""
    cloud = Cloud(tmp_path, hosts=2)
    cloud.controller.options["NOVA0_API__API_WORKERS"] = "2"

    def placement(at, method, path, body=None):
        answer = at.request(method, f"/placement{path}", json=body, headers={"OpenStack-API-Version": "placement 1.38"})
        assert answer.ok, answer.text
        return answer.json() if answer.content else None

    def lands(at):
        server = at.post("/v2.1/servers", json=cloud.boot_body("s")).json()["server"]["id"]
        return cloud.rested(server)["OS-EXT-SRV-ATTR:host"]

    try:
        cloud.start()
        one, other = (At(cloud, pid) for pid in workers(cloud))
        server = cloud.rested(cloud.boot())["id"]  # the scheduler has read its hosts
        [source] = placement(one, "GET", f"/allocations/{server}")["allocations"]
        assert one.post(f"/v2.1/servers/{server}/action", json={"migrate": None}).ok
        wait_until(lambda: cloud.server(server)["status"] == "VERIFY_RESIZE", "it has moved", timeout_s=120)
        [migration] = one.get("/v2.1/os-migrations", headers={"OpenStack-API-Version": "compute 2.59"}).json()[
            "migrations"
        ]
        held = placement(other, "GET", f"/allocations/{migration['uuid']}")
        assert (list(held["allocations"]), held["consumer_type"]) == ([source], "MIGRATION")
        assert source not in placement(other, "GET", f"/allocations/{server}")["allocations"]

        lab1, lab2 = sorted(placement(one, "GET", "/resource_providers")["resource_providers"], key=lambda p: p["name"])
        path = f"/resource_providers/{lab1['uuid']}/inventories/VCPU"
        now = placement(one, "GET", path)
        placement(one, "PUT", path, now | {"reserved": now["total"]})
        assert [lands(other), lands(other)] == ["lab2", "lab2"]
        room = placement(one, "GET", "/allocation_candidates?resources=VCPU:1")["provider_summaries"][lab2["uuid"]]
        rest = {"VCPU": room["resources"]["VCPU"]["capacity"] - room["resources"]["VCPU"]["used"]}
        job = {"project_id": "p", "user_id": "u", "consumer_type": "JOB", "consumer_generation": None}
        placement(
            one, "PUT", f"/allocations/{lab2['uuid']}", job | {"allocations": {lab2["uuid"]: {"resources": rest}}}
        )
        assert lands(other) is None
        cloud.controller.kill()
        cloud.controller.start()
        wait_until(lambda: len(cloud.up()) == 2, "the hosts are back", timeout_s=90)
        one, other = (At(cloud, pid) for pid in workers(cloud))
        assert lands(other) is None
        placement(one, "DELETE", f"/allocations/{lab2['uuid']}")
        assert [lands(other), lands(other)] == ["lab2", "lab2"]
    finally:
        cloud.stop()


@pytest.mark.once
def test_a_controller_that_restarts_after_a_crash_waits_for_the_port_of_its_old_workers(tmp_path, request):
    cloud = Cloud(tmp_path, hosts=0)
    cloud.controller.options["NOVA0_API__API_WORKERS"] = "1"
    request.addfinalizer(cloud.stop)
    cloud.controller.start()
    [slow] = workers(cloud)
    os.kill(slow, signal.SIGSTOP)
    try:
        cloud.controller.kill()
        cloud.controller.start(wait=False)
        log = cloud.controller.state / "controller.log"
        wait_until(lambda: f"by nova0-api-1 (pid {slow})" in log.read_text(), "the controller finds its port in use")
    finally:
        os.kill(slow, signal.SIGCONT)
    wait_until(lambda: cloud.controller.died() or workers(cloud) != [slow], "a new worker serves")
    assert requests.get(cloud.url, timeout=60).ok


def waited_for_a_core(pids):
    """Seconds that the threads of these processes were ready to run and had no processor, from their start."""
    files = [file for pid in pids for file in Path(f"/proc/{pid}/task").glob("*/schedstat")]
    waited = 0.0
    for file in files:
        with contextlib.suppress(OSError):  # a thread that has ended
            waited += int(file.read_text().split()[1]) / 1e9
    return waited


@pytest.mark.covers("S043")
@also_timed
def test_one_that_is_killed_is_replaced_within_a_second_and_no_later_request_fails(cloud, timed):
    """The time for which other programs had the processors is not the product's."""
    controller, times = cloud.controller.child.pid, []
    [fork_server] = children(controller)
    staying = [os.getpid(), controller, fork_server]
    for _ in range(3):
        killed, waited, began = workers(cloud), waited_for_a_core(staying), time.monotonic()
        for pid in killed:  # both, so that only a successor can answer
            os.kill(pid, signal.SIGKILL)
        wait_until(lambda killed=killed: set(map(state, killed)) == {"Z"}, "they are dead")
        assert requests.get(f"{cloud.url}/v2.1/servers", headers=cloud.session.headers, timeout=30).ok
        took = time.monotonic() - began - (waited_for_a_core(staying) - waited)
        times.append(took - min(waited_for_a_core([pid]) for pid in children(fork_server)))
        wait_until(lambda killed=killed: not set(killed) & set(workers(cloud)), "both are replaced")
    print(f"\nfrom the kill to a successor's answer: {min(times):.2f} to {max(times):.2f} s")
    if timed:
        assert min(times) < slowness()
    assert cloud.rested(cloud.boot())["status"] == "ACTIVE"


@pytest.mark.covers("S361")
def test_an_upload_counts_at_the_other_until_its_worker_dies(cloud, both):
    body = {"disk_format": "raw", "container_format": "bare"}
    first, second = (f"/image/v2/images/{both[0].post('/image/v2/images', json=body).json()['id']}" for _ in "12")
    assert both[0].put(f"/nova0/v1/image-quotas/{cloud.project}", json={"image_size_total": 2}).ok
    raw = {"Content-Type": "application/octet-stream"}

    def endless():
        yield bytes((2 << 20) - (256 << 10))
        gevent.sleep(600)

    sending = gevent.spawn(both[0].put, f"{first}/file", data=endless(), headers=raw)
    try:
        part = cloud.controller.state / f"images/{first.rpartition('/')[2]}.part"
        wait_until(lambda: part.exists() and part.stat().st_size, "a MiB has come")
        with At(cloud, workers(cloud)[1]) as other:
            assert other.put(f"{second}/file", data=bytes(1 << 20), headers=raw).status_code == 413
        os.kill(workers(cloud)[0], signal.SIGKILL)
    finally:
        sending.kill()
    wait_until(lambda: both[1].get(first).json()["status"] == "queued", "it may be uploaded again")
    assert both[1].put(f"{second}/file", data=bytes(1 << 20), headers=raw).status_code == 204


def test_the_controller_knows_how_far_its_workers_brought_the_store(cloud):
    assert cloud.session.post(f"{cloud.url}/identity/v3/roles", json={"role": {"name": "last"}}).ok
    cloud.controller.end()
    assert witness.read(cloud.controller.state).mark == witness.look(cloud.store).mark
    cloud.controller.start()


@pytest.mark.once
@pytest.mark.covers("S053", "S041")
@pytest.mark.full
def test_four_are_four_one_that_hangs_is_replaced_and_none_outlives_its_controller(tmp_path, request):
    cloud = Cloud(tmp_path, hosts=0)
    cloud.controller.options |= {"NOVA0_API__API_WORKERS": "4", "NOVA0_WATCHDOG_S": "3"}
    request.addfinalizer(cloud.stop)
    cloud.controller.start()
    [fork_server] = children(cloud.controller.child.pid)
    assert len(children(fork_server)) == 4
    hanging = workers(cloud)[0]
    os.kill(fork_server, signal.SIGKILL)
    os.kill(hanging, signal.SIGSTOP)
    wait_until(lambda: hanging not in workers(cloud), "it is replaced")
    everyone = [hanging, *workers(cloud), *children(cloud.controller.child.pid)]
    cloud.controller.kill()
    wait_until(lambda: set(map(state, everyone)) == {"Z"}, "all have ended")


@also_timed
def test_a_listener_at_one_hears_of_changes_at_another_and_of_a_killed_host(cloud, both, timed):
    one, other = both
    with Listener(one.get(listening.PATH, stream=True)) as listener:
        flavor = {"name": f"heard-{timed}", "ram": 1, "vcpus": 1, "disk": 1}
        assert other.post("/v2.1/flavors", json={"flavor": flavor}).ok
        listener.hears("flavors")

        def states():
            listener.hears("hosts")
            return [host["state"] for host in other.get("/v2.1/os-hypervisors").json()["hypervisors"]]

        host, began = cloud.hosts[0], time.monotonic()
        host.kill()
        try:
            wait_until(lambda: "down" in states(), "a frame after which it shows as down", timeout_s=90)
            print(f"down after {time.monotonic() - began:.2f} s")
            if timed:
                assert time.monotonic() - began < 6 * slowness()
        finally:
            host.start()
        wait_until(lambda: "down" not in states(), "a frame after which it shows as up", timeout_s=90)


def test_a_worker_answers_with_a_hosts_doctor_and_a_servers_metrics(cloud, both):
    one, host = both[0], cloud.hosts[1]
    assert "fake driver" in [check["name"] for check in one.get(f"/nova0/v1/hosts/{host.host}/doctor").json()["checks"]]
    server = cloud.boot()
    assert one.get(f"/nova0/v1/servers/{server}/metrics").json()["metrics"]["interval_s"] == 60
    assert cloud.delete(server)
