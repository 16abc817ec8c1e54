"""Runs nova0's commands on a machine that has its own state directory and home, and listens on loopback.

The harnesses that start a cloud of real processes build on this module. CONTRIBUTING.md lists them.
"""

import json
import os
import re
import shlex
import signal
import subprocess
import sys
from contextlib import contextmanager, suppress
from pathlib import Path

import yaml

from tests.ports import free_port
from tests.waiting import wait_until

HOW_TO = Path(__file__).parents[1] / "docs/how-to"
LOOPBACK = {"NOVA0_MY_IP": "127.0.0.1", "NOVA0_MESH__LISTEN": "127.0.0.1", "NOVA0_MESH__MDNS": "false"}
PROCESSES = ("up", "controller", "host")  # The supervisor is first, because it would start the others again.
TIMEOUT_S = 180


def clean_environment(home):
    """Return this process's environment with another home and without any setting of nova0 or OpenStack."""
    kept = {key: value for key, value in os.environ.items() if not key.startswith(("NOVA0_", "OS_", "XDG_", "SUDO_"))}
    return {**kept, "HOME": str(home)}


def drill_text(page, name):
    return re.search(rf"<!-- drill: {name} -->\n```\n(.*?)```", (HOW_TO / page).read_text(), re.DOTALL)[1]


def drill_commands(page, name, places):
    """Return the arguments of each nova0 command in a block of the manual, with the paths in `places` replaced."""
    text = drill_text(page, name).replace("\\\n", "")
    for there, here in places.items():
        text = text.replace(there, str(here))
    commands = [shlex.split(line, comments=True) for line in text.splitlines()]
    assert all(words[:2] == ["sudo", "nova0"] for words in commands)
    return [words[2:] for words in commands]


class Machine:
    """A machine whose files are all in `folder`, and which has the name of that directory.

    If `state` is given, the machine has its name instead, and several machines can share `folder` as their home.
    """

    inside = ()  # These words run a command in the machine's namespaces.
    python = sys.executable

    def __init__(self, folder, state=None, **variables):
        self.folder, self.name, self.state = folder, (state or folder).name, state or folder / "state"
        self.home = folder if state else folder / "home"
        self.home.mkdir(parents=True, exist_ok=True)
        self.settings = LOOPBACK | {"HOME": str(self.home), "NOVA0_STATE_PATH": str(self.state)}
        if not state:
            if not (port_file := folder / "join-port").exists():
                port_file.write_text(str(free_port()))
            self.settings["NOVA0_MESH__DOOR_PORT"] = port_file.read_text()
        self.environment = clean_environment(self.home) | self.settings | variables

    def run(self, *words, code=0, stdin="", **variables):
        """Run a command, and verify its exit code unless `code` is None."""
        done = subprocess.run(
            [*self.inside, self.python, "-m", "nova0.cli.main", *words],
            env=self.environment | variables,
            cwd=self.folder,
            input=stdin,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_S,
        )
        assert code in (None, done.returncode), f"{self.name}: {words}: {done.returncode}\n{done.stdout}\n{done.stderr}"
        return done

    def json(self, *words, code=0):
        """Run a command with --json and return its decoded output."""
        return json.loads(self.run(*words, "--json", code=code).stdout)

    def drill(self, page, name, places=()):
        """Run the nova0 commands of a block, with the paths in `places` replaced, and return their output."""
        places = {"/var/lib/nova0": self.state, **dict(places)}
        return "".join(self.run(*words).stdout for words in drill_commands(page, name, places))

    def join(self, line, *options, code=0, **variables):
        """Join with a token, or with the whole line that `nova0 token` has printed."""
        (self.folder / "token").write_text(line.split()[-1])
        return self.run("join", "--daemon", "--token-file", "token", *options, code=code, **variables)

    def entry(self, name="nova0-admin"):
        return yaml.safe_load((self.home / ".config/openstack/clouds.yaml").read_text())["clouds"][name]

    def cloud(self, name="nova0-admin"):
        from nova0.cli.cloud.cloud import Cloud

        cloud = Cloud(self.entry(name))
        cloud.sign_in()
        return cloud

    def ask(self, method, process="controller"):
        """Return the answer on the local socket, which is much cheaper than a command, or None."""
        from nova0.mesh import local_client
        from nova0.mesh.errors import MeshError

        with suppress(MeshError), local_client.connect(str(self.state / f"run/mesh-{process}.sock")) as node:
            return node.ask(method)

    def roles(self):
        """Return the role of each controller that is up, as this one sees them."""
        found = (self.ask("redundancy.status") or {}).get("controllers", [])
        return {one["host"]: one["role"] for one in found if one["state"] == "up"}

    def pids(self, *names):
        """Return the IDs of those of the named processes that run."""
        from nova0.cli.machine import processes

        return [pid for name in names if (pid := processes.holder(self.state, name))]

    def send(self, number, *names):
        for pid in self.pids(*names):
            os.kill(pid, number)

    def kill(self):
        self.send(signal.SIGKILL, *PROCESSES)
        wait_until(lambda: not self.pids(*PROCESSES))

    def guests(self):
        """Return the IDs of the fake hypervisor's guests, whether they run or not."""
        path = self.state / "fake-guests.json"
        found = json.loads(path.read_text()) if path.exists() else {}
        return sorted(found.get("guests", found))

    def log(self, name="controller"):
        return (self.state / f"log/{name}.log").read_text()

    def remove(self):
        """Stop this machine's processes and remove its state."""
        if not self.state.exists():
            return
        if (self.state / "mesh/signer.key").exists():
            self.run("destroy", "--purge", "--force", "--yes")
        else:
            self.run("leave", "--purge", "--without-controller", "--delete-volumes", "--yes")


class FakeMachine(Machine):
    """A machine whose commands need neither --fake nor --host. `port` is free for its API."""

    def __init__(self, folder, **variables):
        super().__init__(folder, **{"NOVA0_HOST": folder.name, "NOVA0_COMPUTE_DRIVER": "fake"} | variables)
        self.port = str(free_port())


@contextmanager
def fake_cloud(folder):
    """Start a cloud with the fake driver on the machine lab1. On exit, remove every machine in `folder`."""
    controller = Machine(folder / "lab1")
    try:
        words = "up", "--fake", "--daemon", "--port", str(free_port()), "--host", controller.name
        controller.run(*words, NOVA0_SHAREABLE_DIRECTORIES=f"/mnt,{folder}")
        yield controller
    finally:
        for state in sorted(folder.glob("*/state"), reverse=True):
            Machine(state.parent).remove()
