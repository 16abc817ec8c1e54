"""A cloud of real processes on the fake driver: one controller, some hosts, each killed when a test says so.

Guests of a fake host outlive its process, as a hypervisor's do; what is left behind is read from its files.
"""

from __future__ import annotations

import os
import signal
import subprocess
from pathlib import Path
from typing import Any

import requests

from nova0.controller.db.backends.factory import Location
from nova0.mesh.membership.joining import join, mint_token
from nova0.mesh.settings import MeshSettings
from nova0.mesh.trust import identity
from tests import preloaded, stores
from tests.machine import Machine
from tests.ports import free_port
from tests.waiting import wait_until


class Process(Machine):
    """A machine that runs one agent without a supervisor, so a test decides when it starts again."""

    def __init__(self, cloud: Cloud, host: str, process: str, **options: str) -> None:
        super().__init__(cloud.folder, cloud.folder / host)
        self.host, self.process = host, process
        self.options = {"NOVA0_HOST": host, "NOVA0_COMPUTE_DRIVER": "fake"} | options
        self.child: subprocess.Popen[bytes] | preloaded.Forked | None = None

    def run(self, *words: str, **more: Any) -> subprocess.CompletedProcess[str]:
        return super().run(*words, **self.options | more)

    def start(self, crash_at: str = "", wait: bool = True) -> None:
        """Start it; with `wait`, until it says that it is ready (or has crashed as asked)."""
        ready = self.state / "run" / f"{self.process}.json"
        ready.unlink(missing_ok=True)
        environment = {**os.environ, **self.settings, **self.options}
        environment.pop("NOVA0_CRASH_AT", None)
        if crash_at:
            environment["NOVA0_CRASH_AT"] = crash_at
        with open(self.state / f"{self.process}.log", "ab") as log:
            self.child = preloaded.start_agent(self.process, environment, log)
        if wait:
            wait_until(
                lambda: ready.exists() or self.child.poll() is not None,
                f"{self.host} {self.process} is ready",
                timeout_s=90,
            )
            if not (ready.exists() or crash_at):
                print((self.state / f"{self.process}.log").read_text()[-3000:])  # shown if the test fails

    def kill(self) -> None:
        if self.child is not None:
            self.child.send_signal(signal.SIGKILL)
            self.child.wait()

    def died(self) -> bool:
        return self.child is not None and self.child.poll() is not None

    def end(self) -> None:
        if self.child is not None and self.child.poll() is None:
            self.child.terminate()
            try:
                self.child.wait(10)
            except subprocess.TimeoutExpired:
                self.kill()


class Cloud:
    """A controller `ctl` and hosts lab1..labN."""

    def __init__(self, folder: Path, hosts: int = 1, store: Location | None = None, **host_options: str) -> None:
        self.store = store or stores.location(folder / "ctl/store.sqlite")
        self.folder = folder
        self.port, self.door = free_port(), free_port()
        self.url = f"http://127.0.0.1:{self.port}"
        (folder / "ctl").mkdir(parents=True)
        stores.create(self.store)
        identity.create_cluster(str(folder / "ctl" / "mesh"), "ctl")
        self.controller = Process(
            self,
            "ctl",
            "controller",
            NOVA0_API__OSAPI_LISTEN_PORT=str(self.port),
            NOVA0_MESH__DOOR_PORT=str(self.door),
            **stores.options(self.store),
        )
        self.hosts = [Process(self, f"lab{n + 1}", "host", **host_options) for n in range(hosts)]
        self.session = requests.Session()

    def start(self) -> Cloud:
        self.controller.start()
        token = mint_token(self._settings("ctl", "controller", door_port=self.door), uses=len(self.hosts))
        for host in self.hosts:
            host.state.mkdir()
            join(self._settings(host.host, "host"), token)
            host.start()
        self.log_in()
        self.session.put(
            f"{self.url}/v2.1/os-quota-sets/{self.project}",
            json={"quota_set": {"instances": -1, "cores": -1, "ram": -1}},
        )
        self.image = self._image()
        self.network = self._network()
        wait_until(lambda: len(self.up()) == len(self.hosts), "all hosts are up")
        return self

    def stop(self) -> None:
        for process in (*self.hosts, self.controller):
            process.end()

    def up(self) -> list[str]:
        found = self.session.get(f"{self.url}/v2.1/os-services?binary=nova-compute").json()["services"]
        return [service["host"] for service in found if service["state"] == "up"]

    def log_in(self) -> None:
        password = (self.folder / "ctl" / "secrets" / "admin.password").read_text().strip()
        user = {"name": "admin", "domain": {"id": "default"}, "password": password}
        project = {"name": "admin", "domain": {"id": "default"}}
        body = {
            "auth": {"identity": {"methods": ["password"], "password": {"user": user}}, "scope": {"project": project}}
        }
        answer = requests.post(f"{self.url}/identity/v3/auth/tokens", json=body, timeout=10)
        self.session.headers["X-Auth-Token"] = answer.headers["X-Subject-Token"]
        self.session.headers["X-OpenStack-Nova-API-Version"] = "2.37"
        self.project = answer.json()["token"]["project"]["id"]

    def boot_body(self, name: str) -> dict[str, Any]:
        body = {"name": name, "imageRef": self.image, "flavorRef": self._flavor(), "networks": [{"uuid": self.network}]}
        return {"server": body}

    def check(self, run: str = "") -> dict[str, dict[str, Any]]:
        """All servers, once no operation is left: none is stuck, and guests, claims and addresses are those of the
        ACTIVE ones, each once."""
        wait_until(lambda: not self.unfinished(), f"{run}: no operation is left", timeout_s=180)
        servers = self.servers()
        states = {(one["status"], one["OS-EXT-STS:task_state"]) for one in servers.values()}
        assert states <= {("ACTIVE", None), ("ERROR", None)}, run
        active = sorted(uuid for uuid, found in servers.items() if found["status"] == "ACTIVE")
        assert sorted(uuid for uuids in self.guests().values() for uuid in uuids) == active, run
        assert sorted(uuid for uuid, _ in self.claims()) == sorted(self.addresses()) == active, run
        assert self._query("SELECT sum(servers) FROM host") == [(len(active),)], run
        return servers

    def boot(self, name: str = "s") -> str | None:
        """The id once acknowledged with 202; None when the controller died before it answered."""
        try:
            answer = self.session.post(f"{self.url}/v2.1/servers", json=self.boot_body(name), timeout=10)
        except requests.RequestException:
            return None
        assert answer.status_code == 202, answer.text
        return str(answer.json()["server"]["id"])

    def delete(self, server: str) -> bool:
        """True once acknowledged."""
        try:
            return self.session.delete(f"{self.url}/v2.1/servers/{server}", timeout=10).status_code == 204
        except requests.RequestException:
            return False

    def server(self, server: str) -> dict[str, Any] | None:
        answer = self.session.get(f"{self.url}/v2.1/servers/{server}", timeout=10)
        return answer.json()["server"] if answer.status_code == 200 else None

    def servers(self) -> dict[str, dict[str, Any]]:
        answer = self.session.get(f"{self.url}/v2.1/servers/detail?limit=1000", timeout=30)
        return {server["id"]: server for server in answer.json()["servers"]}

    def rested(self, server: str, timeout_s: float = 40) -> dict[str, Any] | None:
        """The server once it is ACTIVE or ERROR, or None once it is gone."""

        def look() -> Any:
            found = self.server(server)
            return (
                ("gone",)
                if found is None
                else (found,)
                if found["status"] in ("ACTIVE", "ERROR") and not found["OS-EXT-STS:task_state"]
                else None
            )

        def state() -> str:
            operations = self._query("SELECT * FROM operation WHERE finished_at IS NULL")
            log = (self.controller.state / "controller.log").read_text()
            problems = [line for line in log.splitlines() if " INFO " not in line]
            return "\n".join([f"server {server} has come to rest", *map(str, operations), *problems[-60:]])

        found = wait_until(look, state, timeout_s=3 * timeout_s)[0]
        return None if found == "gone" else found

    def guests(self) -> dict[str, list[str]]:
        """host -> uuids of the guests its fake hypervisor holds, running or not."""
        return {host.host: host.guests() for host in self.hosts}

    def claims(self) -> list[tuple[str, str]]:
        return self._query("SELECT instance_uuid, host FROM claim")

    def addresses(self) -> list[str]:
        return [
            row[0] for row in self._query("SELECT p.device_id FROM fixed_address f JOIN port p ON p.id = f.port_id")
        ]

    def unfinished(self) -> list[Any]:
        return self._query("SELECT kind, state, step, subject FROM operation WHERE state IN ('ready', 'running')")

    def _query(self, sql: str) -> list[Any]:
        return stores.sql(self.store, sql)

    def _flavor(self) -> str:
        if not hasattr(self, "_nano"):
            flavors = self.session.get(f"{self.url}/v2.1/flavors").json()["flavors"]
            self._nano = next(flavor["id"] for flavor in flavors if flavor["name"] == "m1.nano")
        return str(self._nano)

    def _image(self) -> str:
        body = {"name": "blank", "disk_format": "raw", "container_format": "bare", "visibility": "public"}
        image = self.session.post(f"{self.url}/image/v2/images", json=body).json()["id"]
        answer = self.session.put(
            f"{self.url}/image/v2/images/{image}/file",
            data=bytes(1024),
            headers={"Content-Type": "application/octet-stream"},
        )
        assert answer.status_code == 204, answer.text
        return str(image)

    def _network(self) -> str:
        network = self.session.post(f"{self.url}/network/v2.0/networks", json={"network": {"name": "n"}}).json()[
            "network"
        ]["id"]
        subnet = {"network_id": network, "ip_version": 4, "cidr": "10.200.0.0/20"}
        assert self.session.post(f"{self.url}/network/v2.0/subnets", json={"subnet": subnet}).status_code == 201
        return str(network)

    def _settings(self, host: str, process: str, **more: Any) -> MeshSettings:
        return MeshSettings(
            state_dir=str(self.folder / host / "mesh"),
            host=host,
            process=process,
            listen="127.0.0.1",
            advertise="127.0.0.1",
            mdns=False,
            **more,
        )
