"""The cloud that a suite runs against: two fake hosts on loopback, with the accounts and images of a DevStack."""

from __future__ import annotations

import contextlib
import json
import os
import secrets
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from nova0.cli.cloud import clouds
from nova0.cli.cloud.cloud import Cloud
from tests.machine import Machine
from tests.ports import free_port

BIN = Path(sys.executable).parent
IMAGES = ("cirros-0.6.3-x86_64-disk", "cirros")  # the first is what tests look for; neither boots
_COUNTED = {  # what a journey may not leave behind: (service, path) -> the key of the list
    ("compute", "/servers?all_tenants=1"): "servers",
    ("compute", "/flavors?is_public=none"): "flavors",
    ("compute", "/os-aggregates"): "aggregates",
    ("compute", "/os-server-groups?all_projects=1"): "server_groups",
    ("image", "/images?visibility=all"): "images",
    ("block-storage", "/volumes?all_tenants=1"): "volumes",
    ("placement", "/resource_providers"): "resource_providers",
    **{("network", f"/{name}"): name for name in ("networks", "subnets", "ports", "routers", "floatingips")},
    **{("identity", f"/{name}"): name for name in ("domains", "projects", "users", "groups", "roles", "credentials")},
}


class TwoHosts:
    """`auth`: the administrator's. `images`, `network`, `public`: ids. `log` takes all that a suite prints."""

    tempest_changes: tuple[tuple[str, str], ...] = ()  # Each pair replaces a text in tempest.conf.

    def __init__(self, folder: Path, log: Path | None) -> None:
        self.folder, self._log = folder, log
        self.first, self.second = (
            Machine(folder / name, PATH=f"{BIN}:{os.environ['PATH']}", no_proxy="*", PYTHONDONTWRITEBYTECODE="")
            for name in ("one", "two")
        )
        self._programs: list[subprocess.Popen[str]] = []

    def start(self) -> None:
        port = str(free_port())
        self.first.run("up", "--fake", "--daemon", "--host", "one", "--port", port)
        token = self.first.json("token")["token"]
        self.second.run("join", "-", "--fake", "--daemon", "--host", "two", stdin=token)
        self.sign_in(port)
        self.images = [self._image(name) for name in IMAGES]
        self.network = self.admin.get("network", "/networks", name="private")["networks"][0]["id"]
        self.admin.ask("PUT", "network", f"/networks/{self.network}", json={"network": {"shared": True}})
        self.public = self._public_network()
        shared = {"name": "multiattach", "extra_specs": {"multiattach": "<is> True"}}
        self.admin.post("block-storage", "/types", {"volume_type": shared})

    def sign_in(self, port: str) -> None:
        """Sign in to the first machine as the administrator, and create the accounts of the suites."""
        entry, demo = (
            clouds.own(self.first.state, f"http://127.0.0.1:{port}", name) for name in ("nova0-admin", "nova0")
        )
        self.auth, self.admin = entry["auth"], Cloud(entry)
        self.admin.sign_in()
        self._write_accounts(entry["region_name"], demo["auth"]["password"])

    def stop(self) -> None:
        """With the programs that an interrupt has left running."""
        for process in self._programs:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
        for machine in (self.second, self.first):
            machine.run("down", code=None)

    def run(self, *words: str | Path, environment: dict[str, str] | None = None, cwd: Path | None = None) -> str:
        """What a suite's program prints, whatever its status."""
        everything = (
            self.first.environment | {"OS_CLIENT_CONFIG_FILE": str(self.folder / "clouds.yaml")} | (environment or {})
        )
        pipes = {
            "stdin": subprocess.DEVNULL,
            "stdout": subprocess.PIPE,
            "stderr": subprocess.STDOUT,
            "errors": "replace",
        }
        process = subprocess.Popen(words, env=everything, cwd=cwd or self.folder, start_new_session=True, **pipes)
        self._programs.append(process)
        lines = []
        with open(self._log or os.devnull, "a", buffering=1) as log:
            for line in process.stdout:
                lines.append(line)
                log.write(line)
        process.communicate()
        return "".join(lines)

    def variables(self) -> dict[str, str]:
        """The administrator, for clients that read no clouds.yaml."""
        return {
            "OS_AUTH_URL": self.auth["auth_url"], "OS_USERNAME": "admin", "OS_PASSWORD": self.auth["password"],
            "OS_PROJECT_NAME": "admin", "OS_USER_DOMAIN_ID": "default", "OS_PROJECT_DOMAIN_ID": "default",
        }  # fmt: skip

    def contents(self) -> set[str]:
        """What there is in the cloud, each as its kind and name."""
        return {
            f"{key} {one.get('name') or one['id']}"
            for (service, path), key in _COUNTED.items()
            for one in self.admin.get(service, path)[key]
        }

    def _public_network(self) -> str:
        """An external one, and a router from `private` to it."""
        network = {"name": "public", "router:external": True, "is_default": True}
        made = self.admin.post("network", "/networks", {"network": network})["network"]["id"]
        subnet = {"name": "public-subnet", "network_id": made, "cidr": "172.24.4.0/24", "ip_version": 4}
        self.admin.post("network", "/subnets", {"subnet": subnet | {"enable_dhcp": False}})
        [inside] = self.admin.get("network", "/subnets", network_id=self.network)["subnets"]
        router = {"name": "router1", "project_id": inside["project_id"], "external_gateway_info": {"network_id": made}}
        path = f"/routers/{self.admin.post('network', '/routers', {'router': router})['router']['id']}"
        self.admin.ask("PUT", "network", f"{path}/add_router_interface", json={"subnet_id": inside["id"]})
        return made

    def _image(self, name: str) -> str:
        image = {"name": name, "disk_format": "raw", "container_format": "bare", "visibility": "public"}
        made = self.admin.post("image", "/images", image)["id"]
        self.admin.put_bytes(f"/images/{made}/file", bytes(4096))
        return made

    def _write_accounts(self, region: str, demo_password: str) -> None:
        """clouds.yaml with the names that the clients' tests look for, and the second user that they need."""
        password = secrets.token_hex(16)
        project = self.admin.post("identity", "/projects", {"project": {"name": "alt_demo"}})["project"]["id"]
        user = self.admin.post("identity", "/users", {"user": {"name": "alt_demo", "password": password}})["user"]["id"]
        member = self.admin.get("identity", "/roles", name="member")["roles"][0]["id"]
        self.admin.ask("PUT", "identity", f"/projects/{project}/users/{user}/roles/{member}")

        def account(name: str, password: str, **scope: str) -> dict[str, Any]:
            auth = {
                "auth_url": self.auth["auth_url"],
                "username": name,
                "password": password,
                "user_domain_id": "default",
            }
            return {
                "auth": auth | (scope or {"project_name": name, "project_domain_id": "default"}),
                "region_name": region,
            }

        accounts = {
            "devstack": account("demo", demo_password),
            "devstack-alt": account("alt_demo", password),
            "devstack-admin": account("admin", self.auth["password"]),
            "functional_admin": account("admin", self.auth["password"]),
            "devstack-system-admin": account("admin", self.auth["password"], system_scope="all"),
        }
        functional = {"image_name": IMAGES[0], "flavor_name": "m1.tiny"}
        (self.folder / "clouds.yaml").write_text(json.dumps({"clouds": accounts, "functional": functional}))


@contextlib.contextmanager
def started(options: dict[str, str], log: Path | None, kind: type[TwoHosts] = TwoHosts) -> Iterator[TwoHosts]:
    """`options`: of both machines, as variables of the environment."""
    with tempfile.TemporaryDirectory(prefix="nova0-conformance-") as folder:
        cloud = kind(Path(folder), log)
        for machine in (cloud.first, cloud.second):
            machine.environment |= options
        try:
            cloud.start()
            yield cloud
        finally:
            cloud.stop()
