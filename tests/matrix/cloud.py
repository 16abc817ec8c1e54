"""Operates a cloud of three hosts from the outside: with commands, the HTTP API and a look at the hosts' files.

lab1 is also the controller. Each cell begins with the server `web` on lab2.
"""

import http.client
import itertools
import json
import re
import shutil
import subprocess
from abc import ABC, abstractmethod
from contextlib import closing

import yaml
from gevent.pywsgi import WSGIServer

from tests.matrix.cells import KINDS
from tests.waiting import wait_until

HOSTS, HOME = ("lab1", "lab2", "lab3"), "lab2"
HOST, TASK = "OS-EXT-SRV-ATTR:host", "OS-EXT-STS:task_state"
VOLUMES, IMAGES, NOVA0 = "/volume/v3", "/image/v2/images", "/nova0/v1"
VERSIONS = "compute 2.84, volume 3.60"
AT_REST = ("available", "in-use", "active", "error", "error_deleting")
TRANSFERS = "images/_transfers"  # A host keeps its temporary copies of disks here.
ABOUT_QEMU = re.compile(r"\d+ guests (run as root|have VNC on a TCP port|are not in a control group)")
OPTIONS = {
    "NOVA0_RECLAIM_INSTANCE_INTERVAL": "86400",  # These two options give `restore` and `shelveOffload` something to do.
    "NOVA0_SHELVED_OFFLOAD_TIME": "-1",
    "NOVA0_VOLUME__HOST_TIMEOUT": "10",
    "NOVA0_DISK_ALLOCATION_RATIO": "10",
}
_WAYS_TO_RUN = {
    "SHUTOFF": ("os-start", None),
    "PAUSED": ("unpause", None),
    "SUSPENDED": ("resume", None),
    "RESCUE": ("unrescue", None),
    "SHELVED": ("unshelve", None),
    "SHELVED_OFFLOADED": ("unshelve", None),
    "SOFT_DELETED": ("restore", None),
    "VERIFY_RESIZE": ("confirmResize", None),
    "ERROR": ("reboot", {"type": "HARD"}),
}


class Cloud(ABC):
    """A subclass starts the machines, and provides the faults and the access to guests."""

    port, states, directory = 0, {}, None  # `states` has the state directory of each host.
    timeout_s = 120

    def __init__(self):
        self.id, self.kind_name, self.seen, self.alerts, self.open_alerts = "", "", set(), [], {}
        self._tokens, self._numbers = {}, itertools.count()

    @abstractmethod
    def popen_arguments(self, words, host):
        """Return the command and the options with which Popen runs nova0 on a host."""

    @abstractmethod
    def read(self, server, places):
        """Return the checksum of the data in each place, or None where there is none, as the running guest sees it."""

    @abstractmethod
    def write(self, server, places):
        """Let the guest write and flush new data, and return the checksums."""

    @abstractmethod
    def hosts_running(self, server):
        """Return the hosts on which a guest of this server runs or is paused."""

    @abstractmethod
    def boot_marks(self) -> set[object]:
        """Return values that identify the current boot of the guest of `web`. None of them outlasts that boot."""

    @abstractmethod
    def set_link(self, host, is_up):
        """Connect a host to the network, or disconnect it."""

    @abstractmethod
    def add_images(self):
        """Add an image for each kind of server, and `repaired` as a newer version of `oci` that never crashes."""

    @abstractmethod
    def kill_guest(self):
        """End the guest of `web` as a crash does."""

    @abstractmethod
    def wait_for_crash_loop(self):
        """Wait until the program of `web` has crashed several times."""

    @abstractmethod
    def fill_guest(self):
        """Fill the root disk of `web`. `read` and `write` free it again."""

    @abstractmethod
    def fill_host(self):
        """Fill the disk of lab2, and let the guest of `web` write."""

    @abstractmethod
    def free_host(self):
        """Undo `fill_host`."""

    @abstractmethod
    def check_inside(self, cell):
        """Verify that no process has logged a traceback since the last call, and what else the subclass can see."""

    @property
    def kind(self):
        return KINDS[self.kind_name]

    @property
    def scratch(self):
        return self.directory / "scratch"

    def prepare(self):
        """Sign in, and create what all cells use."""
        for user in ("demo", "admin"):
            password = self._entry("nova0" if user == "demo" else "nova0-admin")["auth"]["password"]
            domain = {"domain": {"id": "default"}}
            identity = {"methods": ["password"], "password": {"user": {"name": user, "password": password} | domain}}
            body = {"auth": {"identity": identity, "scope": {"project": {"name": "demo"} | domain}}}
            self._tokens[user] = self.request("POST", "/identity/v3/auth/tokens", body)[2]["X-Subject-Token"]
        for name, ram in (("small", 128), ("large", 160)):
            self.call("POST", "/v2.1/flavors", {"flavor": {"name": name, "vcpus": 1, "ram": ram, "disk": 1}})
        self.call("POST", "/network/v2.0/security-groups", {"security_group": {"name": "spare"}})
        self.network = self.get("/network/v2.0/networks?name=private")[0]["id"]
        for name in ("files", "spare"):
            (self.directory / "shares" / name).mkdir(parents=True)
            self.must("share", "create", name, f"{self.directory}/shares/{name}", "--host", HOME)
        self.scratch.mkdir()
        self.add_images()
        (receiver := WSGIServer(("127.0.0.1", 0), self._receive_alert, log=None)).start()
        self.must("alert", "add", f"http://127.0.0.1:{receiver.server_port}/")
        self.own_images = {one["id"] for one in self.get(IMAGES, "images")}
        for id in self.own_images:  # An update deletes the image that it has replaced.
            patch = [{"op": "replace", "path": "/protected", "value": True}]
            self.call("PATCH", f"{IMAGES}/{id}", patch, content_type="application/openstack-images-v2.1-json-patch")
        self.usual_warnings = set()
        self.usual_warnings = set(self.doctor())

    def _entry(self, name):
        return yaml.safe_load((self.home / ".config/openstack/clouds.yaml").read_text())["clouds"][name]

    def _receive_alert(self, environ, start_response):
        message = json.loads(environ["wsgi.input"].read())
        self.alerts += [one["what"] for one in message["began"]]
        self.open_alerts |= {one["id"]: one["what"] for one in message["began"]}
        for one in message["ended"]:
            self.open_alerts.pop(one["id"], None)
        start_response("200 OK", [])
        return []

    # Commands and requests

    def start_command(self, *words, host="lab1"):
        command, options = self.popen_arguments(words, host)
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        return subprocess.Popen(command, text=True, **pipes, **options)

    def command(self, *words, host="lab1"):
        """Run a command, and return its output, its error output and its exit code."""
        with self.start_command(*words, host=host) as process:
            try:
                return (*process.communicate("", timeout=3 * self.timeout_s), process.returncode)
            finally:
                process.kill()

    def must(self, *words):
        output, errors, code = self.command(*words)
        assert not code, f"`nova0 {' '.join(words)}` has failed: {errors}{output}"
        return output

    def request(self, method, path, body=None, user="admin", content_type="application/json"):
        """Return the status, the decoded body and the headers."""
        headers = {"Content-Type": content_type, "OpenStack-API-Version": VERSIONS}
        headers |= {"X-Auth-Token": self._tokens[user]} if user in self._tokens else {}
        data = body if body is None or isinstance(body, bytes) else json.dumps(body)
        with closing(http.client.HTTPConnection("127.0.0.1", self.port, timeout=self.timeout_s)) as connection:
            connection.request(method, path, data, headers)
            answer = connection.getresponse()
            return answer.status, json.loads(answer.read() or "null"), answer.headers

    def call(self, method, path, body=None, **more):
        status, answer, _ = self.request(method, path, body, **more)
        assert status < 400, f"{method} {path} {body} has failed: {status} {answer}"
        return answer

    def get(self, path, key=None):
        answer = self.call("GET", path)
        return answer[key or next(iter(answer))]

    def act(self, action, body=None, server=None):
        """Run an action as the administrator, whom no lock hinders."""
        path = f"/v2.1/servers/{server or self.id}/action"
        status, answer, headers = self.request("POST", path, {action: body})
        assert status < 400, f"{action} was refused: {answer}"
        self.wait_until_idle(server)
        assert not (error := self.error_of(headers, server)), f"{action} has failed: {error}"

    def error_of(self, headers, server=None, last_event=""):
        """Return the reason why the action of an accepted request has failed, or an empty string."""
        path = f"/v2.1/servers/{server or self.id}/os-instance-actions/{headers['X-OpenStack-Request-Id']}"

        def events():
            status, answer, _ = self.request("GET", path)
            return answer["instanceAction"]["events"] if status == 200 else ()

        def has_ended():
            return any(one["result"] == "Error" or (one["event"] == last_event and one["result"]) for one in events())

        wait_until(lambda: not last_event or has_ended(), events, self.timeout_s, 0.1)
        return next((str(one["details"]) for one in events() if one["result"] == "Error"), "")

    def filled(self, value):
        """Return a command or a request with its placeholders replaced."""
        if isinstance(value, tuple):
            return tuple(map(self.filled, value))
        if isinstance(value, dict):
            return {key: self.filled(one) for key, one in value.items()}
        return re.sub(r"{(\w+)}", lambda found: str(self.names[found[1]]()), value) if isinstance(value, str) else value

    @property
    def names(self):
        def new_port():
            ports = self.get(f"/v2.1/servers/{self.id}/os-interface")
            return next(one["port_id"] for one in ports if one["port_id"] != self.first_port)

        return {
            "id": lambda: self.id,
            "image": lambda: self.kind_name,
            "host": lambda: self.server()[HOST],
            "other_flavor": lambda: "large" if self.server()["flavor"]["original_name"] == "small" else "small",
            "directory": lambda: self.scratch,
            "network": lambda: self.network,
            "unique": lambda: next(self._numbers),
            "new_port": new_port,
            "data": lambda: self.volume("data")["id"],
            "spare": lambda: self.volume("spare")["id"],
        }

    # Observations

    def server(self, id=None):
        status, answer, _ = self.request("GET", f"/v2.1/servers/{id or self.id}")
        return None if status == 404 else answer["server"]

    def volume(self, name):
        return next(iter(self.get(f"{VOLUMES}/volumes/detail?name={name}", "volumes")), None)

    def resources(self):
        found = {
            "servers": self.get("/v2.1/servers", "servers"),
            "volumes": self.get(f"{VOLUMES}/volumes/detail", "volumes"),
            "volume snapshots": self.get(f"{VOLUMES}/snapshots", "snapshots"),
            "volume backups": self.get(f"{VOLUMES}/backups/detail", "backups"),
            "images": [one for one in self.get(IMAGES, "images") if one["id"] not in self.own_images],
        }
        self.seen |= {one["id"] for key in ("servers", "volumes") for one in found[key]}
        return found

    def wait_until_idle(self, server=None):
        """Wait for the end of a server's task and of its newest action."""

        def is_idle():
            if not (shown := self.server(server)):
                return True
            if shown[TASK] or shown["status"] == "BUILD":
                return False
            path = f"/v2.1/servers/{shown['id']}/os-instance-actions"
            newest = self.get(f"{path}/{self.get(f'{path}?limit=1', 'instanceActions')[0]['request_id']}")
            return all(one["finish_time"] for one in newest["events"])

        wait_until(is_idle, lambda: f"the end of the task {self.server(server)[TASK]}", self.timeout_s, 0.1)

    def facts(self):
        """Return everything that a refusal must leave as it is, once no resource is changing any more."""
        found = {}

        def changing():
            found.update(self.resources())
            return [
                (key, one["name"], one["status"], one.get("migration_status"))
                for key, each in found.items()
                for one in each
                if one.get("status", "active") not in AT_REST
                or one.get("migration_status") not in (None, "success", "error")
            ]

        self.wait_until_idle()
        wait_until(lambda: not changing(), changing, self.timeout_s, 0.2)
        # As in Cinder, a snapshot or a backup that has failed remains as the record of its failure.
        facts = {
            key: {one["id"] for one in each if "error" not in one.get("status", "")} for key, each in found.items()
        }
        facts["volumes"] = {
            one["name"]: (one["status"], one["size"], one["os-vol-host-attr:host"].partition("@")[0])
            for one in found["volumes"]
        }
        if not (server := self.server()):
            return facts | {"status": "DELETED"}
        return facts | {
            **{key: server[key] for key in ("status", "name", "metadata", "locked")},
            "host": server[HOST],
            "flavor": server["flavor"]["original_name"],
            "image": server["image"]["id"],
            "ports": sum(map(len, server["addresses"].values())),
            "groups": {one["name"] for one in server.get("security_groups", ())},
            "snapshots": {one["name"]: one["id"] for one in self.get(f"{NOVA0}/servers/{self.id}/snapshots")},
            "shares": {one["name"] for one in self.get(f"{NOVA0}/shares") if self.id in json.dumps(one)},
        }

    def is_paused_for_disk(self):
        return any(re.search("paused (because|by an I/O)", one) for one in (self.must("ps"), *self.issues()))

    def issues(self):
        return [one["what"] for one in self.get(f"{NOVA0}/health-issues", "health_issues")]

    def doctor(self):
        """Return the warnings of `nova0 doctor` that a new cloud does not have, by their text without figures."""
        output, errors, _ = self.command("doctor", "--json")
        assert output, f"`nova0 doctor` has failed: {errors}"
        findings = json.loads(output)
        found = (f"{one['subject']}: {one['found']}" for one in findings if one["level"] != "ok")
        if self.kind_name != "vm":  # The command examines each QEMU on this machine, so these belong to other tests.
            found = (one for one in found if not ABOUT_QEMU.search(one))
        return {key: one for one in found if (key := re.sub(r"\d+", "", one)) not in self.usual_warnings}

    def leftovers(self):
        """Return the files and guests that belong to no resource on their host."""
        found, resources = [], self.resources()
        places = {one["id"]: self.server(one["id"])[HOST] for one in resources["servers"]}
        volumes = {one["id"]: one for one in resources["volumes"]}
        for host, state in self.states.items():
            stored = {one["os-vol-mig-status-attr:name_id"] or id for id, one in volumes.items() if _is_on(one, host)}
            own = {id for id, place in places.items() if place == host}
            found += (state / TRANSFERS).glob("*")
            for pattern in ("instances/*", "instances-records/*", "lxc/*"):
                found += [path for path in state.glob(pattern) if path.name[:36] in self.seen - own]
            found += [
                path for path in state.glob("volumes/*/*") if _UUID.match(path.name) and path.name[:36] not in stored
            ]
            for id in own:
                found += sorted(state.glob(f"instances/{id}/disk*.qcow2"))[1:]
        found += [one["name"] for one in resources["volume snapshots"] if one["status"] != "available"]
        return [str(path) for path in found]

    # Changes

    def wait_for_status(self, *statuses):
        def status():
            return self.server()["status"]

        wait_until(lambda: status() in statuses, lambda: f"{statuses} instead of {status()}", self.timeout_s, 0.2)

    def wait_for_boot(self):  # noqa: B027 - A simulated guest needs no time for that.
        """Wait until the guest of `web` has booted, if it is a running virtual machine."""

    def start_backup(self, repository):
        """Return the process of a backup, once a host has begun to copy a disk for it."""
        backup = self.start_command("backup", "--all", repository, "--no-images")
        captures = [state / TRANSFERS for state in self.states.values()]
        wait_until(lambda: any(any(one.glob("*")) for one in captures) or backup.poll() is not None, interval_s=0.01)
        return backup

    def cut_off(self, host):
        self.set_link(host, False)
        self._wait_for_host(host, "down")

    def reconnect(self, host):
        self.set_link(host, True)
        self._wait_for_host(host, "up")

    def _wait_for_host(self, host, state):
        def has_state():
            services = self.get(f"/v2.1/os-services?host={host}") + self.get(f"{VOLUMES}/os-services")
            return {one["state"] for one in services if one["host"].partition("@")[0] == host} == {state}

        wait_until(has_state, f"{host} is {state}", self.timeout_s, 1)

    def follow_reset(self, refusal):
        """Reset a state if a refusal advises `openstack server set --state`, and return whether it does."""
        if advised := re.search(r"`openstack [^`]*server set --state (\w+) (\S+)`", refusal):
            self.act("os-resetState", {"state": advised[1]}, advised[2])
        return bool(advised)

    def revive(self, id):
        """Change the status of a server until its guest runs, and repair a program that crashes."""

        def runs():
            self.wait_until_idle(id)
            if (status := self.server(id)["status"]) != "ACTIVE":
                try:
                    self.act(*_WAYS_TO_RUN[status], server=id)
                except AssertionError as refusal:
                    if not (self.follow_reset(str(refusal)) or "resumes automatically" in str(refusal)):
                        raise
            return self.server(id)["status"] == "ACTIVE"

        wait_until(runs, lambda: f"the server runs instead of being {self.server(id)['status']}", self.timeout_s, 0.5)
        path = f"{NOVA0}/servers/{id}/application"
        if self.kind.is_application and '"CRASH"' in json.dumps(self.request("GET", path)[1]):
            self.act("unlock", server=id)
            self.must("set", id, "--unset-env", "CRASH")

    def launch(self, name, *options):
        """Create a server of the current kind on lab2, and return its ID."""
        options += ("--restart", "always") if self.kind.is_application else ()
        words = ("launch", self.kind_name, name, "--flavor", "small", "--host", HOME, "--no-wait", "--json", *options)
        self.wait_until_idle(id := json.loads(self.must(*words))["id"])
        assert (server := self.server(id))["status"] == "ACTIVE", f"{name} has not started: {server.get('fault')}"
        self.seen.add(id)
        return id

    def mounted(self, name):
        """Return the argument of `launch` that gives a server a volume or a share."""
        return name if self.kind.driver == "libvirt" else f"{name}:/{name}"

    def create_server(self, volume_host=None):
        """Create `web`. With a `volume_host`, it gets a share and a volume on that host."""
        if volume_host:
            if not self.volume("data"):
                self.must("volume", "create", "data", "1")
            if not _is_on(self.volume("data"), volume_host):
                self.must("volume", "migrate", "data", volume_host)
        options = ("--volume", self.mounted("data"), "--share", self.mounted("files")) if volume_host else ()
        self.id = self.launch("web", *options)
        self.first_port = self.get(f"/v2.1/servers/{self.id}/os-interface")[0]["port_id"]

    def delete_all_but(self, facts):
        """Delete the resources that these facts do not list, and enable all hosts."""
        for plan in self.get(f"{NOVA0}/backup-plans"):
            self.call("DELETE", f"{NOVA0}/backup-plans/{plan['id']}")
        found = self.resources()
        for id in {*(one["id"] for one in found["servers"]), *filter(None, [self.id])} - facts.get("servers", set()):
            if self.server(id):
                self.act("forceDelete", server=id)
        if facts:
            for one in self.get(path := f"{NOVA0}/servers/{self.id}/snapshots"):
                if one["name"] not in facts["snapshots"]:
                    self.call("DELETE", f"{path}/{one['id']}")
                    self.wait_until_idle()
        for key, path in (("volume backups", "backups"), ("volume snapshots", "snapshots"), ("volumes", "volumes")):
            for one in found[key]:
                if (one["name"] if key == "volumes" else one["id"]) not in facts.get(key, ()):
                    self._delete(f"{VOLUMES}/{path}/{one['id']}")
        for one in found["images"]:
            self._delete(f"{IMAGES}/{one['id']}")
        for one in self.get("/v2.1/os-services"):
            if one["status"] == "disabled":
                self.must("undrain", one["host"])
        shutil.rmtree(self.scratch)
        self.scratch.mkdir()

    def _delete(self, path):
        answers = []

        def is_gone():
            answers.append(self.request("DELETE", path)[:2])
            return answers[-1][0] == 404 or self.request("GET", path)[0] == 404

        wait_until(is_gone, lambda: f"the deletion of {path}: {answers[-1]}", self.timeout_s, 0.2)


_UUID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")


def _is_on(volume, host):
    return volume["os-vol-host-attr:host"].partition("@")[0] == host
