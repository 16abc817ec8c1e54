"""Reset and faults on demand, as a client's tests see them; and that no other cloud has them."""

from __future__ import annotations

import json
import os
import socket
import sqlite3
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import gevent
import pytest
import requests

from nova0.testing import CloudError, EphemeralCloud
from tests.api.served import Clients, Http, login
from tests.stock_client import clients_bin
from tests.waiting import wait_until

FAULT = "X-Nova0-Fault"
SERVERS, NETWORKS, FAULTS = "/v2.1/servers", "/network/v2.0/networks", "/nova0/v1/testing/faults"
OWN_TABLES = {"fact", "host"}  # marks and clocks; a host's reports


class Tested:
    """An ephemeral cloud, with the tokens that its two users got at the start."""

    __test__ = False

    def __init__(self, cloud: EphemeralCloud) -> None:
        self.cloud = cloud
        self.demo, self.admin = self.log_in("nova0"), self.log_in("nova0-admin")
        self.image = self.demo.get("/image/v2/images").json()["images"][0]["id"]
        self.at_start = self.contents()

    def log_in(self, name: str) -> Http:
        auth = self.cloud.settings(name)["auth"]
        body = login(auth["username"], auth["project_name"], auth["password"])
        answer = Http(self.cloud.url).post("/identity/v3/auth/tokens", body)
        return Http(self.cloud.url, answer.headers["X-Subject-Token"], answer.json()["token"]["project"]["id"])

    def boot(self, fault: str = "", **more: Any) -> requests.Response:
        body = {"server": {"name": "s", "imageRef": self.image, "flavorRef": "1", **more}}
        return self.demo.post(SERVERS, body, headers={FAULT: fault} if fault else {})

    def show(self, answer: requests.Response) -> dict[str, Any]:
        return self.demo.get(f"{SERVERS}/{answer.json()['server']['id']}").json()["server"]

    def built(self, answer: requests.Response) -> dict[str, Any]:
        return wait_until(lambda: (server := self.show(answer))["status"] != "BUILD" and server)

    def contents(self) -> dict[str, Any]:
        """Every table, and the files of images and guests."""
        folder = self.cloud.folder
        with closing(sqlite3.connect(f"file:{folder}/store.sqlite?mode=ro", uri=True)) as store:
            tables = {name for (name,) in store.execute("SELECT name FROM sqlite_master WHERE type = 'table'")}
            rows = {name: store.execute(f'SELECT * FROM "{name}"').fetchall() for name in tables - OWN_TABLES}
        files = [*folder.glob("images/*"), *folder.glob("instances/*"), *folder.glob("instances-records/*-*.json")]
        return rows | {"files": sorted(files)}


@pytest.fixture(scope="module")
def running() -> Iterator[Tested]:
    with EphemeralCloud() as cloud:
        yield Tested(cloud)


@pytest.fixture
def tested(running: Tested) -> Iterator[Tested]:
    running.cloud.reset()
    yield running
    assert "Traceback" not in (running.cloud.folder / "log").read_text()


def test_a_cloud_that_was_not_started_for_tests_refuses_by_name_and_ignores_the_header(cloud):
    made = cloud.demo.post(NETWORKS, {"network": {"name": "stays"}}, headers={FAULT: "quota"})
    assert made.status_code == 201
    for refused in (
        cloud.admin.post("/nova0/v1/testing/reset"),
        cloud.admin.post(FAULTS, {"fault": {"kind": "unavailable"}}),
        cloud.admin.get(FAULTS),
        cloud.admin.delete(FAULTS),
    ):
        assert refused.status_code == 403 and "--ephemeral" in refused.json()["forbidden"]["message"]
    for fault in ("unavailable", "lost-request", "lost-answer", "slow=600", "nonsense"):
        assert cloud.demo.get(f"{NETWORKS}/{made.json()['network']['id']}", headers={FAULT: fault}).status_code == 200


@pytest.mark.once
class TestEphemeral:
    def test_links_and_catalogue_name_the_port_it_got(self, tested):
        url = tested.cloud.url
        catalog = tested.demo.get("/identity/v3/auth/catalog").json()["catalog"]
        urls = [endpoint["url"] for service in catalog for endpoint in service["endpoints"]]
        urls += [link["href"] for link in tested.boot().json()["server"]["links"]]
        assert len(urls) > 4 and all(one.startswith(f"{url}/") for one in urls) and not url.endswith(":0")

    def test_openstacksdk_boots_a_server(self, tested):
        """By `connect`; and by the clouds.yaml it is seen. The clients' environment has no nova0 installed."""
        program = f"""
from nova0.testing import EphemeralCloud
ours = EphemeralCloud()
ours.facts = {tested.cloud.facts!r}
ours.connect().create_server("a", image="tiny", flavor="m1.tiny", network="private", wait=True)
print(cloud.get_server("a").status, ours.connect("nova0-admin").identity.find_user("demo").name)
"""
        env = tested.cloud.environment | {"PYTHONPATH": str(Path(__file__).parents[2])}
        assert Clients(clients_bin(), env).python(program) == "ACTIVE demo"

    def test_the_doctor_of_its_host_says_that_it_has_not_looked(self, tested):
        command = [sys.executable, "-m", "nova0.cli.main", "doctor", "--json", "--host", "fake1"]
        env = os.environ | tested.cloud.environment | {"OS_CLOUD": "nova0-admin"}
        [found] = json.loads(subprocess.run(command, env=env, capture_output=True, check=True, timeout=60).stdout)
        assert found["level"] == "skipped" and "ephemeral" in found["found"]

    def test_a_reset_takes_back_what_was_made_changed_and_deleted(self, tested):
        admin, demo = tested.admin, tested.demo
        assert tested.built(tested.boot(metadata={"nova0:fail": "remove"}))["status"] == "ACTIVE"
        image = demo.post("/image/v2/images", {"disk_format": "raw", "container_format": "bare"}).json()["id"]
        octets = {"Content-Type": "application/octet-stream"}
        service = admin.get("/v2.1/os-services?binary=nova-compute", version="2.53").json()["services"][0]["id"]
        for answer in (
            demo("PUT", f"/image/v2/images/{image}/file", data=bytes(512), headers=octets),
            demo.post(NETWORKS, {"network": {}}),
            admin.post("/identity/v3/projects", {"project": {"name": "more"}}),
            admin.put(f"/v2.1/os-quota-sets/{demo.project_id}", {"quota_set": {"instances": 1}}),
            admin.put(f"/v2.1/os-services/{service}", {"status": "disabled"}, version="2.53"),
            admin.delete("/v2.1/flavors/1"),
            admin.delete(f"/image/v2/images/{tested.image}"),
            admin.delete(f"/identity/v3/users/{admin.get('/identity/v3/users?name=demo').json()['users'][0]['id']}"),
        ):
            assert answer.ok, answer.text
        assert demo.get(SERVERS).status_code == 401
        tested.cloud.fault("unavailable", count=100)
        tested.cloud.reset()
        assert tested.contents() == tested.at_start
        assert len(demo.get(f"/image/v2/images/{tested.image}/file").content) == 64 * 1024
        assert tested.built(tested.boot())["status"] == "ACTIVE"

    def test_a_reset_closes_exposed_ports(self, tested):
        wanted = {"server_id": tested.built(tested.boot())["id"], "port": 80}
        exposed = tested.demo.post("/nova0/v1/exposed-ports", {"exposed_port": wanted}).json()["exposed_port"]
        tested.cloud.reset()
        with pytest.raises(ConnectionRefusedError):
            socket.create_connection((exposed["address"], exposed["host_port"])).close()

    def test_a_reset_ends_operations_and_requests_that_are_under_way(self, tested):
        events = tested.demo.get("/nova0/v1/events", stream=True)
        tested.cloud.fault("slow", seconds=600, path=NETWORKS)
        slow = gevent.spawn(Http(tested.cloud.url, tested.demo.token).post, NETWORKS, {"network": {}})
        wait_until(lambda: not tested.admin.get(FAULTS).json()["faults"])
        for looks in range(6):  # at ever later steps
            assert tested.boot("slow-build=600").ok and tested.boot(min_count=5).ok
            for _ in range(2 * looks):
                tested.demo.get(SERVERS)
            tested.cloud.reset()
            assert tested.contents() == tested.at_start
        assert slow.get().status_code == 503 and "was reset" in slow.get().text
        with pytest.raises(requests.exceptions.ChunkedEncodingError):
            events.content  # noqa: B018 - reads it
        assert tested.built(tested.boot())["status"] == "ACTIVE"
        assert len(list(tested.cloud.folder.glob("instances/*"))) == 1

    def test_it_is_reset_also_when_its_own_token_is_good_no_more(self):
        """As after some hours."""
        with EphemeralCloud() as cloud:
            admin = Tested(cloud).admin
            cloud.fault("unavailable", path="/identity/*/tokens", method="POST")
            [user] = admin.get("/identity/v3/users?name=admin").json()["users"]
            same = {"password": cloud.settings("nova0-admin")["auth"]["password"]}
            assert admin.patch(f"/identity/v3/users/{user['id']}", {"user": same}).ok
            assert admin.get(SERVERS).status_code == 401
            cloud.reset()
            cloud.reset()
            assert admin.get(SERVERS).ok

    def test_only_an_administrator_resets_and_orders_faults(self, tested):
        assert tested.demo.post("/nova0/v1/testing/reset").status_code == 403
        assert tested.demo.post(FAULTS, {"fault": {"kind": "slow"}}).status_code == 403

    @pytest.mark.parametrize(("kind", "words"), [("no-valid-host", "No valid host was found"), ("error", "aborted")])
    def test_a_server_ends_in_error_and_the_next_does_not(self, tested, kind, words):
        tested.cloud.fault(kind)
        assert tested.demo.get(SERVERS).ok  # to which it cannot happen
        ordered, spared, by_header = tested.boot(), tested.boot(), tested.boot(kind, min_count=2)
        for server in map(tested.built, (ordered, by_header)):
            assert server["status"] == "ERROR" and words in server["fault"]["message"]
            assert tested.demo.delete(f"{SERVERS}/{server['id']}").status_code == 204
        assert tested.built(spared)["status"] == "ACTIVE"

    def test_slow_requests_and_builds(self, tested):
        began = time.monotonic()
        assert tested.demo.get(SERVERS, headers={FAULT: "slow=0.2"}).ok and time.monotonic() - began >= 0.2
        endless, began = tested.boot("slow-build=600"), time.monotonic()
        assert tested.built(tested.boot("slow-build=0.5"))["status"] == "ACTIVE" and time.monotonic() - began >= 0.5
        assert sorted(one["status"] for one in tested.demo.get(f"{SERVERS}/detail").json()["servers"])[1] == "BUILD"
        assert tested.demo.delete(f"{SERVERS}/{endless.json()['server']['id']}").status_code == 204
        wait_until(lambda: len(tested.demo.get(SERVERS).json()["servers"]) == 1)

    def test_slow_tasks_show_their_status(self, tested):
        actions = {
            "REBOOT": {"reboot": {"type": "SOFT"}},
            "REBUILD": {"rebuild": {"imageRef": tested.image}},
            "PASSWORD": {"changePassword": {"adminPass": "secret"}},
        }
        paths = [f"{SERVERS}/{tested.built(tested.boot('slow-task=0.1'))['id']}" for _ in actions]
        tested.cloud.fault("slow-task", seconds=600, count=len(actions))
        for path, (status, action) in zip(paths, actions.items(), strict=True):
            request = gevent.spawn(tested.admin.post, f"{path}/action", action)  # changePassword is synchronous.
            wait_until(lambda path=path, status=status: tested.demo.get(path).json()["server"]["status"] == status)
            request.kill()

    def test_quota_is_refused_as_each_api_does(self, tested):
        assert tested.boot("quota").json()["forbidden"]["message"].startswith("Quota exceeded")
        network = tested.demo.post(NETWORKS, {"network": {}}, headers={FAULT: "quota"})
        assert (network.status_code, network.json()["NeutronError"]["type"]) == (409, "OverQuota")
        assert tested.demo.post("/image/v2/images", {}, headers={FAULT: "quota"}).status_code == 413
        assert tested.contents() == tested.at_start

    def test_the_next_matching_requests_get_it(self, tested):
        tested.cloud.fault("unavailable", count=2, method="GET", path="/v2.1/flavors*", seconds=3)
        assert tested.demo.get(SERVERS).ok and tested.demo.post("/v2.1/flavors", {}).status_code == 403
        first = tested.demo.get("/v2.1/flavors")
        assert first.headers["Retry-After"] == "3" and first.json()["serviceUnavailable"]["code"] == 503
        assert [one["count"] for one in tested.admin.get(FAULTS).json()["faults"]] == [1]
        assert [tested.demo.get("/v2.1/flavors/1").status_code for _ in range(2)] == [503, 200]
        tested.cloud.fault("unavailable", count=9)
        assert tested.admin.delete(FAULTS).status_code == 204 and tested.demo.get(SERVERS).ok

    @pytest.mark.parametrize(("kind", "made"), [("lost-request", 0), ("lost-answer", 1)])
    def test_a_connection_is_lost_before_or_after_the_work(self, tested, kind, made):
        with pytest.raises(requests.ConnectionError):
            tested.boot(kind)
        assert len(tested.demo.get(SERVERS).json()["servers"]) == made

    def test_what_is_no_fault_is_refused_by_name(self, tested):
        for header in ("fire", "slow=nan", "slow=601", "slow=", "slow=-1"):
            answer = tested.demo.get(SERVERS, headers={FAULT: header})
            assert answer.status_code == 400 and FAULT in answer.text
        for field, value in (("count", 0), ("path", "servers"), ("seconds", 1e9), ("method", "get")):
            with pytest.raises(CloudError, match=f"400.*{field}"):
                tested.cloud.fault("slow", **{field: value})
        with pytest.raises(CloudError, match="409"):
            for _ in range(101):
                tested.cloud.fault("slow")
