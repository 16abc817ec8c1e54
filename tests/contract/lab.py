"""A cloud of real processes on loopback, with simulated hosts and the additional services, and its clients."""

import copy
from contextlib import contextmanager, suppress
from functools import cached_property

import pytest
import requests
from botocore.exceptions import ClientError

from nova0.system.daemons import Daemon
from tests import stores
from tests.aws.clouds import ISOLATED, Account
from tests.contract import declared
from tests.contract.example import unique
from tests.faults.lab import tracebacks
from tests.machine import FakeMachine
from tests.waiting import wait_until

IDENTITY = "/identity/v3"


class Refused(Exception):
    def __init__(self, status, text):
        super().__init__(f"{status} {text}")
        self.status = status


def refusal(function, *arguments):
    """Return the error with which an OpenStack or AWS call fails, or None if it succeeds."""
    try:
        function(*arguments)
    except ClientError as error:
        return Refused(error.response["ResponseMetadata"]["HTTPStatusCode"], str(error))
    except Refused as error:
        return error


@contextmanager
def moved_away(path):
    aside = path.rename(path.with_name("aside"))
    try:
        yield
    finally:
        aside.rename(path)


class Tenant:
    """A user who is signed in to one project. `ids` has one resource of each kind that `need` has created."""

    def __init__(self, lab, user, password, project):
        self.lab, self.region, self.ids, self.token, self._accounts = lab, "", {}, "", {}
        domain = {"domain": {"id": "default"}}
        identity = {"methods": ["password"], "password": {"user": {"name": user, "password": password} | domain}}
        self.project, self._auth = project, {"identity": identity, "scope": {"project": {"name": project} | domain}}
        self.sign_in()

    def sign_in(self):
        answer = self.request("POST", f"{IDENTITY}/auth/tokens", {"auth": self._auth})
        self.token, token = answer.headers["X-Subject-Token"], answer.json()["token"]
        self.project_id, self.user_id = token["project"]["id"], token["user"]["id"]

    def request(self, method, path, body=None, content_type="application/json", **more):
        headers = {
            "X-Auth-Token": self.token,
            "Content-Type": content_type,
            "OpenStack-API-Version": "compute 2.79, volume 3.60",
        }
        with requests.Session() as session:
            session.trust_env = False
            answer = session.request(
                method, self.lab.url + self.region + path, json=body, headers=headers, timeout=60, **more
            )
        if not answer.ok:
            raise Refused(answer.status_code, f"{method} {path}: {answer.text}")
        return answer

    def call(self, *arguments, **more):
        answer = self.request(*arguments, **more)
        return answer.json() if answer.content else None

    @cached_property
    def key(self):
        return self.lab.admin.call(
            "POST", f"{IDENTITY}/users/{self.user_id}/credentials/OS-EC2", {"tenant_id": self.project_id}
        )["credential"]

    @property
    def aws(self):
        if (url := self.lab.url) not in self._accounts:
            self._accounts[url] = Account(url, self.key["access"], self.key["secret"], None)
        return self._accounts[url]

    def in_cell(self, name):
        other = copy.copy(self)
        other.region, other.ids = f"/cells/{name}", {}
        return other

    def create(self, kind):
        example = declared.example(kind)
        id = example.create(self.lab.admin if example.by_admin else self, example.prepare(self))
        example.wait(self, id)
        return id

    def need(self, kind):
        if kind not in self.ids:
            self.ids[kind] = self.create(kind)
        return self.ids[kind]

    def populate(self):
        for kind in declared.OWNED:
            self.need(kind)
        self.settings = {name: create(self) for name, create in declared.collected("SETTINGS").items()}
        return self

    def contents(self):
        """Read everything that `populate` has created, including its data."""
        found = {kind: declared.example(kind).read(self, id) for kind, id in self.ids.items()}
        return found | {name: read() for name, read in self.settings.items()}


class Lab:
    """lab1 is the controller and lab2 is the only host, so the loss of the controller loses no disk."""

    def __init__(self, folder, **options):
        self.folder, self.options, self.machines = folder, options, []
        self.controller, self.host = self.machine("lab1"), self.machine("lab2")
        self.port = self.controller.port

    @property
    def url(self):
        return f"http://127.0.0.1:{self.port}"

    def machine(self, name, **options):
        path = {"PYTHONPATH": str(declared.ADDITIONS)}
        self.machines.append(FakeMachine(self.folder / name, **path | ISOLATED | self.options | options))
        return self.machines[-1]

    def start(self):
        self.controller.run("up", "--daemon", "--no-host", "--no-seed", "--port", self.port)
        self.host.join(self.controller.run("token").stdout)
        self.admin = Tenant(self, "admin", self.controller.entry()["auth"]["password"], "admin")
        self.wait_for_host()

    def wait_for_host(self):
        def is_up():
            with suppress(Refused, requests.ConnectionError):
                services = self.admin.call("GET", "/v2.1/os-services?host=lab2&binary=nova-compute")["services"]
                return [one["state"] for one in services] == ["up"]

        wait_until(is_up, "the controller has heard from lab2")

    def tenant(self, role="member", of=None):
        """Create a user with a role in the project of the tenant `of`, or else in a new project."""
        name, call = unique(), self.admin.call
        project = (
            of.project_id if of else call("POST", f"{IDENTITY}/projects", {"project": {"name": name}})["project"]["id"]
        )
        user = call("POST", f"{IDENTITY}/users", {"user": {"name": name, "password": name}})["user"]["id"]
        [found] = call("GET", f"{IDENTITY}/roles?name={role}")["roles"]
        call("PUT", f"{IDENTITY}/projects/{project}/users/{user}/roles/{found['id']}")
        tenant = Tenant(self, name, name, of.project if of else name)
        assert tenant.key
        return tenant

    @cached_property
    def external_network(self):
        id = self.admin.call("POST", "/network/v2.0/networks", {"network": {"router:external": True}})["network"]["id"]
        self.admin.call(
            "POST", "/network/v2.0/subnets", {"subnet": {"network_id": id, "cidr": "203.0.113.0/24", "ip_version": 4}}
        )
        return id

    @contextmanager
    def cell(self):
        """Link another cloud as the cell east, and yield its machine."""
        cell = self.machine(unique())
        cell.run("up", "--daemon", "--no-seed", "--public", "127.0.0.1", "--port", cell.port)
        self.admin.call(
            "POST", "/nova0/v1/cells", {"cell": {"name": "east", "token": cell.run("cell", "token").stdout.strip()}}
        )
        try:
            yield cell
        finally:
            cell.kill()
            self.controller.run("cell", "rm", "east", "--force")

    def sql(self, statement, *values, machine=None):
        machine = machine or self.controller
        return stores.sql(machine.environment.get("NOVA0_STORE") or machine.state / "store.sqlite", statement, *values)

    def rows(self, tenant, machine=None):
        """Return the project's rows in all declared tables, except its history."""
        conditions = [(kind.table, f"{kind.owner} = ? AND {kind.live}") for _, kind in declared.OWNED.values()]
        conditions += [(one.table, f"{one.column} = ?") for spec in declared.SPECS for one in spec.dependents]
        conditions += [(table, "project_id = ?") for spec in declared.SPECS for table in spec.parts]
        return {
            (table, *row)
            for table, where in conditions
            for row in self.sql(f'SELECT * FROM "{table}" WHERE {where}', tenant.project_id, machine=machine)
        }

    def inventory(self, tenant):
        return self.admin.call("GET", f"/nova0/v1/inventory?project_id={tenant.project_id}")["resources"]

    def begin(self, kind, tenant):
        return self.admin.call("POST", f"/nova0/v1/operations/{kind}", {"project_id": tenant.project_id})["operation"][
            "id"
        ]

    def finish(self, id):
        def operation():
            return self.admin.call("GET", f"/nova0/v1/operations/{id}")["operation"]

        wait_until(lambda: operation()["status"] != "running", operation, timeout_s=150)
        assert operation()["status"] == "done", operation()


@contextmanager
def running(folder, **options):
    lab = Lab(folder, **options)
    with pytest.MonkeyPatch.context() as patch:
        for name, value in ISOLATED.items():
            patch.setenv(name, value)
        try:
            lab.start()
            yield lab
            assert not tracebacks(lab.machines)
        finally:
            for one in lab.machines:
                one.kill()
                for glob in declared.HOST_FILES:  # The daemons of the additions outlive the agents.
                    Daemon.with_argument(one.state / glob).stop()
