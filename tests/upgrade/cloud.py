"""Two machines in one folder, run by nova0's command line as people do it, and all that their API tells.

`lab1` is the controller and a host, `lab2` a host that joined. Guests are pretended.
"""

from __future__ import annotations

import subprocess
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import requests

from tests.machine import Machine
from tests.ports import free_port
from tests.waiting import wait_until

MACHINES = ("lab1", "lab2")
VERSION = "2.100"  # of the compute API: an older one is answered for ever as it was
CHANGES = {"links", "updated", "updated_at", "revision_number"}  # or names the address
IDENTITIES = ("id", "uuid", "name")

# (user, path): what a cloud is asked for before and after; each answers with lists of everything of its kind
ASKED = (
    ("admin", "/v2.1/servers/detail?all_tenants=1"),
    ("admin", "/v2.1/flavors/detail?is_public=none"),
    ("admin", "/v2.1/os-server-groups?all_projects=1"),
    ("admin", "/v2.1/os-aggregates"),
    ("admin", "/v2.1/os-services"),
    ("demo", "/v2.1/os-keypairs"),
    ("demo", "/v2.1/os-quota-sets/{project}"),
    ("admin", "/identity/v3/domains"),
    ("admin", "/identity/v3/projects"),
    ("admin", "/identity/v3/users"),
    ("admin", "/identity/v3/roles"),
    ("admin", "/identity/v3/role_assignments"),
    ("demo", "/identity/v3/users/{user}/application_credentials"),
    ("admin", "/image/v2/images"),
    ("admin", "/network/v2.0/networks"),
    ("admin", "/network/v2.0/subnets"),
    ("admin", "/network/v2.0/ports"),
    ("admin", "/network/v2.0/security-groups"),
    ("admin", "/network/v2.0/quotas"),
    *(("admin", f"/network/v2.0/{kind}") for kind in ("routers", "floatingips", "subnetpools", "rbac-policies")),
    *(("admin", f"/identity/v3/{kind}") for kind in ("groups", "credentials", "regions", "registered_limits")),
    *(("demo", f"/volume/v3/{kind}") for kind in ("volumes", "snapshots", "types", "os-volume-transfer")),
)


class Api:
    """One signed-in user. Answers are checked, and given as they are."""

    def __init__(self, url: str, identity: dict[str, Any], scope: dict[str, Any]) -> None:
        self.url, self._session = url, requests.Session()
        body = {"auth": {"identity": identity, **scope}}
        answer = requests.post(f"{url}/identity/v3/auth/tokens", json=body, timeout=30)
        assert answer.status_code == 201, answer.text
        token = answer.json()["token"]
        self.token = answer.headers["X-Subject-Token"]
        self.ids = {"project": token["project"]["id"], "user": token["user"]["id"]}
        self._session.headers.update({"X-Auth-Token": self.token, "OpenStack-API-Version": f"compute {VERSION}"})

    @classmethod
    def by_password(cls, url: str, name: str, password: str, project: str = "") -> Api:
        user = {"name": name, "domain": {"id": "default"}, "password": password}
        scope = {"scope": {"project": {"name": project or name, "domain": {"id": "default"}}}}
        return cls(url, {"methods": ["password"], "password": {"user": user}}, scope)

    def __call__(self, method: str, path: str, body: Any = None, **more: Any) -> Any:
        answer = self._session.request(method, self.url + path.format(**self.ids), json=body, timeout=60, **more)
        assert answer.ok, f"{method} {path}: {answer.status_code} {answer.text}"
        return answer.json() if answer.content and "json" in answer.headers["Content-Type"] else answer.content


class Cloud:
    """The machines whose state lies in `home`/lab1 and `home`/lab2."""

    def __init__(self, home: Path) -> None:
        self.home, self.port, self.door = home, free_port(), free_port()
        self.url = f"http://127.0.0.1:{self.port}"
        self.pythons: dict[str, Path] = {}  # The interpreter of each machine that does not use that of the tests.

    def machine(self, name: str) -> Machine:
        door = {"DOOR_PORT": str(self.door)} if name == "lab1" else {"JOIN": f"127.0.0.1:{self.door}"}
        mesh = {f"NOVA0_MESH__{key}": value for key, value in (door | {"ADVERTISE": "127.0.0.1"}).items()}
        machine = Machine(self.home, self.home / name, **mesh)
        if name in self.pythons:  # The working tree must not shadow the version that is installed there.
            machine.python = str(self.pythons[name])
            machine.environment.pop("PYTHONPATH", None)
        return machine

    def nova0(self, machine: str, *words: str, **more: str) -> str:
        """Run a command that must succeed, and return its output."""
        return self.machine(machine).run(*words, **more).stdout

    def run(self, machine: str, *words: str, **more: str) -> subprocess.CompletedProcess[str]:
        """Run a nova0 command on a machine and return its result, whatever its exit code is."""
        return self.machine(machine).run(*words, code=None, **more)

    def up(self, **options: str) -> None:
        """Start both, and wait until both say that they are up."""
        self.nova0("lab1", "up", "--fake", "--daemon", "--port", str(self.port), "--host", "lab1", **options)
        if (self.home / "lab2").exists():
            self.nova0("lab2", "up", "--daemon", **options)
            self.wait_for_hosts()

    def wait_for_hosts(self) -> None:
        admin = self.user("admin")

        def states() -> list[str]:
            return [one["state"] for one in admin("GET", "/v2.1/os-services?binary=nova-compute")["services"]]

        wait_until(lambda: states() == ["up", "up"], "both hosts are up", timeout_s=90)

    def down(self) -> None:
        for machine in reversed(MACHINES):
            if (self.home / machine).exists():
                self.nova0(machine, "down")

    def kill(self) -> None:
        for machine in MACHINES:
            self.machine(machine).kill()

    def user(self, name: str) -> Api:
        """`admin` or `demo`, with the password that the first start made."""
        return Api.by_password(self.url, name, (self.home / f"lab1/secrets/{name}.password").read_text().strip())

    def boot(self, api: Api, name: str, *, status: str = "ACTIVE", wait: bool = True, **more: Any) -> str:
        """Make a server, and wait until it is as it will be. Its id."""
        hints = {"os:scheduler_hints": more.pop("hints")} if "hints" in more else {}
        found = api("GET", "/network/v2.0/networks?name=private")["networks"][0]["id"]
        image = api("GET", "/image/v2/images?name=tiny")["images"][0]["id"]
        server = {"name": name, "flavorRef": "42", "imageRef": image, "networks": [{"uuid": found}], **more}
        made = api("POST", "/v2.1/servers", {"server": server, **hints})["server"]["id"]
        if wait:
            self.rested(api, made, status)
        return str(made)

    def gone(self, api: Api, server: str) -> None:
        """Wait until it is."""

        def there() -> bool:
            return any(one["id"] == server for one in api("GET", "/v2.1/servers")["servers"])

        wait_until(lambda: not there(), f"{server} is gone", timeout_s=120)

    def rested(self, api: Api, server: str, status: str) -> dict[str, Any]:
        """The server, once nothing is under way with it and it has this status."""

        def look() -> Any:
            found = api("GET", f"/v2.1/servers/{server}")["server"]
            return found if not found["OS-EXT-STS:task_state"] and found["status"] == status else None

        return wait_until(look, f"{server} is {status}", timeout_s=120)

    def told(self, asked: Iterable[tuple[str, str]] = ASKED) -> dict[str, Any]:
        """ "USER PATH" -> the answer, without what changes by itself."""
        users = {name: self.user(name) for name in ("admin", "demo")}
        return {f"{user} {path}": _lasting(users[user]("GET", path)) for user, path in asked}


def _lasting(answer: Any) -> Any:
    if isinstance(answer, dict):
        return {name: _lasting(value) for name, value in answer.items() if name not in CHANGES}
    return [_lasting(one) for one in answer] if isinstance(answer, list) else answer


def lost(before: Any, now: Any, where: str = "") -> list[str]:
    """What was told before and is not now, a line for each. New things and new fields are no loss."""
    if isinstance(before, dict) and isinstance(now, dict):
        # The fixtures show belongs_to_default_sg as False for the rules of default groups, which is wrong.
        if before.get("name") == "default" and "security_group_rules" in before:
            rules = [rule | {"belongs_to_default_sg": True} for rule in before["security_group_rules"]]
            before = before | {"security_group_rules": rules}
        return [line for name, value in before.items() for line in lost(value, now.get(name), f"{where}/{name}")]
    if isinstance(before, list) and isinstance(now, list):
        return [line for one in before for line in lost(one, _same(one, now), f"{where}/{_name(one)}")]
    if "/subnetpools/" in where and where.endswith("_prefixlen"):
        before = str(before)  # Release 0.1.0 showed numbers where Neutron shows strings.
    return [] if before == now else [f"{where}: {before!r} before, {now!r} now"]


def _same(one: Any, among: list[Any]) -> Any:
    """The thing itself, though it may have changed; None where it is gone."""
    named = isinstance(one, dict) and any(key in one for key in IDENTITIES)
    return next((other for other in among if (_name(other) == _name(one) if named else not lost(one, other))), None)


def _name(one: Any) -> Any:
    return next((one[key] for key in IDENTITIES if isinstance(one, dict) and key in one), one)
