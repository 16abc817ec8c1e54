"""The served cloud of conftest with a real host that has the fake driver, an image and a network."""

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

import pytest
from gevent.event import Event
from network_requests import make_network, make_subnet
from served import Cloud, Http, image_row

from nova0.controller.compute.flavors import seed_flavors
from nova0.host.compute.compute_host import ComputeHost
from nova0.host.virt.fake import FAIL_KEY
from nova0.objects.instance import Instance
from tests.unit.host.lab import kill_host, start_host
from tests.waiting import wait_until

HOST = "lab1"
FAILS = {"metadata": {FAIL_KEY: "define"}}  # of a server that its host can't make


@dataclass
class Compute:
    """Ids of what every test may use, and servers made in a word. `host`: the machine they run on."""

    cloud: Cloud
    host: ComputeHost
    image_id: str
    network_id: str
    flavor_id: str = "42"

    def body(self, name: str, networks: Any = "none", **more: Any) -> dict[str, Any]:
        return {
            "server": {
                "name": name,
                "imageRef": self.image_id,
                "flavorRef": self.flavor_id,
                "networks": networks,
                **more,
            }
        }

    def boot(self, name: str, http: Http | None = None, version: str = "2.37", wait: bool = True, **more: Any) -> str:
        """The id of a new server; ACTIVE when `wait`."""
        http = http or self.cloud.demo
        answer = http.post("/v2.1/servers", self.body(name, **more), version=version)
        assert answer.status_code == 202, answer.text
        uuid = answer.json()["server"]["id"]
        if wait:
            self.wait(uuid, "ACTIVE", http)
        return uuid

    def wait(self, uuid: str, status: str, http: Http | None = None, within_s: float = 60) -> dict[str, Any]:
        """Return the server once it has `status` and no task. For the status "gone", return {} after a 404."""
        client, server = http or self.cloud.demo, {}

        def reached() -> bool:
            answer = client.get(f"/v2.1/servers/{uuid}")
            server.clear()
            if answer.status_code == 404 and status == "gone":
                return True
            server.update(answer.json()["server"])
            return server["status"] == status and server["OS-EXT-STS:task_state"] is None

        wait_until(
            reached, lambda: f"{uuid} is {status}, not {server['status']}: {server.get('fault')}", within_s, 0.01
        )
        return server

    def act(self, uuid: str, action: str, value: Any = None, http: Http | None = None, **more: Any) -> Any:
        return (http or self.cloud.demo).post(f"/v2.1/servers/{uuid}/action", {action: value}, **more)

    def rest(self) -> int:
        """Wait until nothing is under way; how many servers are left in project demo."""
        every = "/v2.1/servers/detail?all_tenants=1"
        busy = lambda: any(one["OS-EXT-STS:task_state"] for one in self.cloud.admin.get(every).json()["servers"])  # noqa: E731
        wait_until(lambda: not busy())
        return len(self.cloud.demo.get("/v2.1/servers").json()["servers"])

    def told(self, uuid: str) -> Instance:
        """What the host's metadata service tells this server of itself."""
        return self.host.records.get(uuid).instance

    @contextmanager
    def held(self, step: str) -> Iterator[Event]:
        """The host's hypervisor does no such step (fake.STAGES) before the block ends. Yields what is set once one
        waits for that."""
        asked, go, does = Event(), Event(), getattr(self.host.driver, step)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(self.host.driver, step, lambda *words: (asked.set(), go.wait(), does(*words))[-1])
            try:
                yield asked
            finally:
                go.set()

    @contextmanager
    def away(self) -> Iterator[None]:
        """The host's process is dead until the block ends; its guests run on."""
        kill_host(self.host)
        try:
            yield
        finally:
            self.host = joined(self.cloud)


def joined(cloud: Cloud) -> ComputeHost:
    """The host, once it has compared its guests with the store."""
    host = start_host(cloud.net, HOST, cloud.services.state_dir / HOST, address="192.0.2.7")
    assert host.adoption.adopted.wait(30)
    return host


@pytest.fixture(scope="module")
def compute(cloud: Cloud) -> Iterator[Compute]:
    image_id = cloud.store.write(lambda: (seed_flavors(), image_row("tiny", properties={"os_distro": "debian"}))[-1])
    network = make_network(cloud.as_user("admin", "demo"), "private", shared=True)
    make_subnet(cloud.demo, network, "10.91.0.0/24", name="private-subnet")
    made = Compute(cloud, joined(cloud), image_id, network["id"])
    yield made
    kill_host(made.host)
