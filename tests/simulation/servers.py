"""The owner of a lab, who asks for every operation on servers, volumes and backups."""

import re
import subprocess
from collections import Counter
from contextlib import suppress
from pathlib import Path

import gevent
import requests
from botocore.exceptions import BotoCoreError, ClientError

from tests.contract.lab import Refused, Tenant
from tests.operations import checker
from tests.operations.cases import OPTIONS
from tests.operations.client import Client
from tests.simulation import actions
from tests.simulation.actions import NOVA0, VOLUMES
from tests.simulation.data import Data
from tests.simulation.drivers import INJECTED
from tests.simulation.rules import Kept, Rules
from tests.simulation.system.kernel import KERNEL
from tests.waiting import wait_until

MEAN_PAUSE_S = 1.0
# A forgotten operation leaves a copy for three days, or files until its server is deleted (docs/how-to/restore.md).
LEFTOVER_FILES = r": ((shared )?(disks|folders)|records|(disks|snapshots) of \S+): too many .*, missing \[\]"
# A forgotten migration of a volume leaves a row for its copy, and a forgotten backup keeps its files for an import.
FORGOTTEN_WORK = r"^volumes in mid-migration|^files of images: too many \[('backup-[\w-]+'(, )?)+\], missing \[\]"
AFTER_A_ROLLBACK = re.compile(f": (volume )?copies: |{FORGOTTEN_WORK}|{LEFTOVER_FILES}")
CHOICES = {
    "shelved_offload_time": (-1, 0, 60),
    "reclaim_instance_interval": (0, 3600, 3600),
    "resize_confirm_window": (0, 0, 30),
    "rescue_timeout": (0, 0, 30),
    "instance_build_timeout": (0, 0, 20),
    "reboot_timeout": (0, 10),
    "instance_usage_audit": (False, True),
    "deleted_rows_days": (90, 1),
    "allow_resize_to_same_host": (False, True),
    "volume__host_timeout": (120, 20),
    "volume__plan_copies_per_volume": (16, 16, 3),
    "fake__shutdown_s": (0, 0, 1),
    "fake__delays": ("migrate:0", "migrate:3"),
}


class Administrator(Client):
    """Uses a simulated cloud with the client of tests/operations."""

    pause_s, other_events = 0.5, 1000

    def __init__(self, cloud, rng):
        super().__init__()
        self.shared = Path(path) if (path := cloud.options.get("NOVA0_SHARED_STORAGE_PATH")) else None
        self.cloud, self.rng, self.url, self.session = cloud, rng, cloud.url, requests.Session()
        self.tenant: Tenant = cloud.admin
        self.session.trust_env, self.session.auth = False, self._authorize
        self.image, self.network = self.tenant.need("images"), self.tenant.need("networks")
        self.tenant.need("subnets")
        self.data = Data(self)
        cloud.on_rollback.append(lambda _: self.history.clear())

    controller_dir = property(lambda self: self.cloud.controller.state)
    sql = property(lambda self: self.cloud.sql)
    host_dirs = property(lambda self: {one.name: one.state for one in self.cloud.hosts})

    def _authorize(self, request):
        request.headers["X-Auth-Token"] = self.tenant.token
        return request

    def taps(self, host):
        return set(self.cloud.agents[host].guests.networks.driver.inventory()["taps"])

    def exports(self):
        pools = self.cloud.pools().values()
        return [(id, export.host) for pool in pools for id, one in pool.volumes.items() for export in one.exports]

    def connectors(self, host):
        return set(self.cloud.agents[host].connectors.connected())


class Servers(Administrator):
    @staticmethod
    def options(rng):
        options = OPTIONS | {name: rng.choice(values) for name, values in CHOICES.items()}
        if rng.random() < 0.3:
            (options.setdefault("shared_storage_path", KERNEL.root / "shared")).mkdir()
        return {f"NOVA0_{name.upper()}": str(value) for name, value in options.items()}

    def __init__(self, cloud, rng):
        super().__init__(cloud, rng)
        call, project = self.tenant.call, self.tenant.project_id
        self.reclaim_s, self.repository = int(cloud.options["NOVA0_RECLAIM_INSTANCE_INTERVAL"]), cloud.folder / "nas"
        self.kept, self._used = Kept(self), Counter()
        self.rules = Rules(self)
        # A seed favours some actions and omits others, so that it reaches states which an even mix would undo.
        self._weights = {one: one.weight * rng.choice((0.2, 1, 1, 1, 3)) for one in actions.ACTIONS}
        call("PUT", f"{VOLUMES}/os-quota-sets/{project}", {"quota_set": dict.fromkeys(_QUOTAS, -1)})
        for id, disk_gb in {"ephemeral": 1, "larger": 2, "huge": 10**5}.items():
            flavor = {"id": id, "name": id, "ram": 64, "vcpus": 1, "disk": disk_gb, "OS-FLV-EXT-DATA:ephemeral": 1}
            call("POST", "/v2.1/flavors", {"flavor": flavor})
        self.aggregate = call("POST", "/v2.1/os-aggregates", {"aggregate": {"name": "all"}})["aggregate"]["id"]
        for host in self.host_dirs:
            call("POST", f"/v2.1/os-aggregates/{self.aggregate}/action", {"add_host": {"host": host}})
            share = {"name": f"on-{host}", "project_id": project, "host": host, "source": "/srv/media"}
            call("POST", f"{NOVA0}/shares", {"share": share})
        self.uefi_image = self.tenant.create("images")
        patch = [{"op": "add", "path": "/hw_firmware_type", "value": "uefi"}]
        call("PATCH", f"/image/v2/images/{self.uefi_image}", patch, _JSON_PATCH)
        patch = [{"op": "replace", "path": "/visibility", "value": "public"}]  # An update prunes a private image.
        call("PATCH", f"/image/v2/images/{self.application_image}", patch, _JSON_PATCH)
        assert self.iso and self.tenant.key
        self.add_plan(tag="saved")
        if rng.random() < 0.7:
            cloud.controller.run("backup-plan", "add", "--all", "--to", str(self.repository))

    def add_plan(self, **target):
        body = {"period": "daily", "rotation": self.rng.randint(1, 2), "makes": self.rng.choice(("snapshot", "backup"))}
        self.send("POST", f"{NOVA0}/backup-plans", {"backup_plan": body | target | self.rng.choice(_TIMES)})

    def send(self, method, path, body=None):
        """Return the decoded answer, True if it has no JSON, or None if the request has failed."""
        headers = {"OpenStack-API-Version": "compute 2.100, volume 3.68"}
        try:
            answer = self.session.request(method, self.url + path, json=body, headers=headers, timeout=90)
        except requests.RequestException as error:
            return self._count(f"{method} {path}", None, type(error).__name__)
        self._count(f"{method} {path} {body or ''}", answer.status_code, answer.text)
        return (answer.json() if answer.text.startswith("{") else True) if answer.ok else None

    def boot_on(self, host):
        """Create a server that nothing ties to its host."""
        self.perform(lambda lab: lab.create(host=host), name="boot")

    def workflow(self, kind, body):
        return self.send("POST", f"{NOVA0}/operations/{kind}", body)

    def keep(self, kind, body, parent=""):
        """Create a volume, a snapshot or a backup, which must exist until its owner deletes it."""
        if made := self.send("POST", f"{VOLUMES}/{kind}s", {kind: body}):
            self.kept.add(made[kind]["id"], parent=parent)

    def upload(self, path, **attributes):
        """Return the ID of a new image after sending its data, or None."""
        if image := self.send(
            "POST", "/image/v2/images", {"disk_format": "raw", "container_format": "bare"} | attributes
        ):
            url, headers = (
                f"{self.url}/image/v2/images/{image['id']}/{path}",
                {"Content-Type": "application/octet-stream"},
            )
            return image["id"] if self.session.put(url, bytes(512), headers=headers, timeout=90).ok else None

    def delete_volume(self, id):
        self.send("DELETE", f"{VOLUMES}/volumes/{id}?cascade=true&force={self.volume(id)['status'] != 'available'}")

    def command(self, *words):
        with suppress(OSError, subprocess.TimeoutExpired):  # The controller's machine may be off.
            done = self.cloud.controller.run(*words, code=None)
            KERNEL.note(f"nova0 {' '.join(words)}: {done.returncode} {done.stdout} {done.stderr}")
            assert "Traceback" not in done.stderr and "a bug" not in done.stderr, done.stderr

    def ec2(self, method, **arguments):
        try:
            getattr(self.tenant.aws.ec2, method)(**arguments)
        except ClientError as error:
            self._count(f"{method} {arguments}", error.response["ResponseMetadata"]["HTTPStatusCode"], str(error))
        except BotoCoreError as error:
            self._count(f"{method} {arguments}", None, type(error).__name__)
        else:
            self._count(f"{method} {arguments}", 200, "")

    def instance_id(self, server):
        [(id,)] = self.sql("SELECT id FROM instance WHERE uuid = ?", server)
        return f"i-{id:08x}"

    def fail_new_version(self, server, image):
        """Let the program of an updated container exit while the update watches it."""
        watching = "SELECT 1 FROM operation WHERE subject = ? AND step = 'watch' AND finished_at IS NULL"
        restarts = self.rng.random() < 0.5
        for _ in range(20):
            if self.sql(watching, f"update:{server}"):
                return self.cloud.in_guest(server, lambda driver: driver.exit_program(server, 1, restarts=restarts))
            gevent.sleep(0.25)

    def _count(self, what, status, text):
        is_acknowledged = status is not None and status < 300
        KERNEL.note(f"{what}: {status} {'' if is_acknowledged else text}"[:500])
        KERNEL.counts["acknowledged requests" if is_acknowledged else "failed requests"] += 1
        assert status != 500, f"{what}: {text}"
        if status == 401:
            with suppress(Refused, requests.RequestException):
                self.tenant.sign_in()

    def step(self):
        """Run one action. Those that were used least are the most likely."""
        cloud, rng = self.cloud, self.rng
        gevent.sleep(rng.expovariate(1 / MEAN_PAUSE_S))
        weights = {one: weight / (1 + self._used[one]) ** 0.7 for one, weight in self._weights.items()}
        # The users wait while the controller is down, and when the operator asks them to.
        while cloud.process(cloud.controller, "controller") and not (cloud.is_rolling_back or cloud.users_wait):
            [action] = rng.choices(list(weights), list(weights.values()))
            if rows := sorted(self.sql(action.query)):
                self._used[action] += 1
                self.cloud.request_begins.set()
                return self.perform(action.run, *rng.choice(rows), name=action.name)
            del weights[action]

    def perform(self, function, *arguments, name):
        try:
            if asked := function(self, *arguments):
                self._count(f"{name} {asked.server}", asked.status, str(asked.body))
        except requests.RequestException:  # The preparation of the request has failed.
            self._count(name, None, "")

    def _react_to_errors(self):
        """Do what the owner would do after the errors that OpenStack's APIs leave to their users."""
        for server, request_id in self.sql(_FAILED_DELETIONS):
            self.history[:] = (one for one in self.history if one.request_id != request_id)
            self.act(server, "forceDelete")
        for (image,) in self.sql(_FAILED_UPLOADS):
            self.send("DELETE", f"/image/v2/images/{image}")
        if self.sql(_FAILED_TO_START, self.cloud.pet):  # A drain has moved it.
            self.act(self.cloud.pet, "reboot", {"type": "HARD"})

    def complaints(self):
        self._react_to_errors()
        undone = {id for (id,) in self.sql(_BEFORE_RESTORES)}  # A restore brings a deleted server back.
        self.history[:] = (one for one in self.history if one.request_id not in undone)
        found = [*checker.complaints(self), *self.data.complaints(), *self.rules.complaints(), *self.kept.complaints()]
        return [one for one in found if one and not (self.cloud.rollbacks and AFTER_A_ROLLBACK.search(one))]

    def settled(self):
        self.rules.verify_operations()
        self.history.clear()

    def delete_everything(self):
        """Delete the plans, the servers, the volumes and their copies, which must all succeed."""
        for (plan,) in self.sql("SELECT id FROM cloud_backup_plan"):
            self.cloud.controller.run("backup-plan", "rm", plan)
        self.kept.clear()
        for query, delete in {
            "backup_plan": lambda id: self.send("DELETE", f"{NOVA0}/backup-plans/{id}"),
            "(SELECT uuid AS id FROM instance WHERE deleted_at IS NULL)": lambda id: self.act(id, "forceDelete"),
            "(SELECT id FROM image WHERE deleted_at IS NULL)": lambda id: self.send("DELETE", f"/image/v2/images/{id}"),
            "volume": self.delete_volume,
            "volume_backup": lambda id: self.send("DELETE", f"{VOLUMES}/backups/{id}"),
        }.items():

            def is_empty(query=f"SELECT id FROM {query} ORDER BY id", delete=delete):
                return not [delete(id) for (id,) in self.sql(query)] and not self.cloud.operations()

            wait_until(is_empty, f"everything is deleted from {query}", 600, 2)


_FAILED_DELETIONS = f"""SELECT subject, request_id FROM operation WHERE kind = 'delete' AND error LIKE '%{INJECTED}%'
    AND subject IN (SELECT uuid FROM instance WHERE deleted_at IS NULL)"""
_BEFORE_RESTORES = """SELECT old.request_id FROM operation AS old JOIN operation AS new
    ON new.subject = old.subject AND new.id > old.id WHERE old.kind = 'delete' AND new.kind = 'recover'"""
_FAILED_UPLOADS = "SELECT id FROM image WHERE name IN ('app', 'imported') AND status <> 'active' AND deleted_at IS NULL"
_FAILED_TO_START = """SELECT 1 FROM instance WHERE uuid = ? AND vm_state IN ('error', 'stopped')
    AND task_state IS NULL AND uuid IN (SELECT subject FROM operation WHERE state = 'failed' AND past_return)"""
_JSON_PATCH = "application/openstack-images-v2.1-json-patch"
_QUOTAS = ("volumes", "snapshots", "backups")
_TIMES = ({}, {}, {"time": "03:00"})
