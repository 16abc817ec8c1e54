"""Simulated machines that run the commands of the how-to pages, and a client of their cloud."""

import json
import os
import re
import shlex
import signal
from contextlib import suppress
from pathlib import Path

import yaml

from nova0.cli.cloud.cloud import Cloud
from nova0.cli.machine import processes
from tests.compat import machine
from tests.ports import free_port
from tests.waiting import wait_until

HOW_TO = Path(__file__).parents[2] / "docs/how-to"


def drill_text(page, name):
    return re.search(rf"<!-- drill: {name} -->\n```\n(.*?)```", (HOW_TO / page).read_text(), re.DOTALL)[1]


class Machine(machine.Machine):
    def __init__(self, folder, **variables):
        super().__init__(folder)
        self.port = str(free_port())
        self.environment |= {"NOVA0_HOST": self.name, "NOVA0_COMPUTE_DRIVER": "fake"} | variables

    def drill(self, page, name, places=()):
        """Run the nova0 commands of a block, with the paths in `places` replaced, and return their output."""
        text = drill_text(page, name).replace("\\\n", "")
        for there, here in {"/var/lib/nova0": self.state, **dict(places)}.items():
            text = text.replace(there, str(here))
        commands = [shlex.split(line) for line in text.splitlines()]
        assert all(words[:2] == ["sudo", "nova0"] for words in commands)
        return "".join(self.run(*words[2:]).stdout for words in commands)

    def join(self, line, *options, code=0, **variables):
        """Join with a token, or with the whole line that `nova0 token` has printed."""
        (self.folder / "token").write_text(line.split()[-1])
        return self.run("join", "--daemon", "--token-file", "token", *options, code=code, **variables)

    def entry(self, name="nova0-admin"):
        return yaml.safe_load((self.folder / "home/.config/openstack/clouds.yaml").read_text())["clouds"][name]

    def cloud(self, name="nova0-admin"):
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

    def send(self, number, *names):
        for pid in filter(None, (processes.holder(self.state, name) for name in names)):
            os.kill(pid, number)

    def kill(self):
        self.send(signal.SIGKILL, "up", "controller", "host")
        wait_until(lambda: not any(processes.holder(self.state, name) for name in ("up", "controller", "host")))

    def guests(self):
        path = self.state / "fake-guests.json"
        found = json.loads(path.read_text()) if path.exists() else {}
        return sorted(found.get("guests", found))

    def log(self, name="controller"):
        return (self.state / f"log/{name}.log").read_text()


def boot(cloud, name, **more):
    """Create a server from the image tiny, and return its ID when it is active."""
    image = cloud.get("image", "/images", name="tiny")["images"][0]["id"]
    flavor = next(one["id"] for one in cloud.get("compute", "/flavors")["flavors"] if one["name"] == "m1.nano")
    body = {"name": name, "imageRef": image, "flavorRef": flavor, "networks": "none"} | more
    id = cloud.post("compute", "/servers", {"server": body})["server"]["id"]
    wait_until(lambda: cloud.get("compute", f"/servers/{id}")["server"]["status"] != "BUILD", f"{name} is built")
    assert (server := cloud.get("compute", f"/servers/{id}")["server"])["status"] == "ACTIVE", server.get("fault")
    return id


def upload(cloud, name, data):
    image = cloud.post("image", "/images", {"name": name, "disk_format": "raw", "container_format": "bare"})["id"]
    cloud.put_bytes(f"/images/{image}/file", data)
    return image


def download(cloud, image):
    return cloud.ask("GET", "image", f"/images/{image}/file").content


def tracebacks(machines):
    """Return the tracebacks in nova0's logs. Heat also logs one for each request that it refuses."""
    logs = (path for one in machines for path in one.state.glob("log/*.log") if path.stem != "heat")
    return [
        f"{path}: {text[text.index('Traceback') :][:3000]}"
        for path in logs
        if "Traceback" in (text := path.read_text())
    ]
