"""Run a cloud with a separate installation on each machine, and upgrade it as docs/how-to/upgrade.md describes."""

from __future__ import annotations

import contextlib
import json
import os
import re
import shlex
import signal
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from tests.upgrade.cloud import ASKED, MACHINES, Api, Cloud
from tests.upgrade.releases import PREVIEW, ROOT, Environment, Release
from tests.waiting import wait_until

# Release 1954956 had no routers, volumes, groups or limits. It answers the requests that come before those.
ASKED_OF_PREVIEW = ASKED[: ASKED.index(("admin", "/network/v2.0/routers"))]
# Log messages about undecodable data. Earlier releases write the first two, and this version writes the others.
MALFORMED = ("garbage", "not a frame", "malformed", "sent an invalid reply")


def documented_commands(step: str, backup_dir: Path) -> list[list[str]]:
    """Return the nova0 arguments of each line in the code block that docs/how-to/upgrade.md marks with `step`.

    Only two things are changed: `sudo` is dropped, and the backup is written to `backup_dir` instead of /srv.
    """
    page = (ROOT / "docs/how-to/upgrade.md").read_text()
    block = re.search(rf"<!-- drill: {step} -->\n *```\n(.*?)```", page, re.DOTALL)
    assert block, f"docs/how-to/upgrade.md has no code block marked {step!r}"
    lines = [shlex.split(line.replace("/srv/", f"{backup_dir}/"), comments=True) for line in block[1].splitlines()]
    assert all(line[:2] == ["sudo", "nova0"] for line in lines if line)
    return [line[2:] for line in lines if line]


def is_running(pid: int) -> bool:
    """Return whether a process exists and is not a zombie."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
    except OSError:
        return False


class ReleasedCloud(Cloud):
    """Two machines with simulated guests. Both start with `release` installed, each in its own environment."""

    def __init__(self, home: Path, environments: Path, release: Release) -> None:
        super().__init__(home)
        self.release = release
        self.environments = {machine: Environment(environments / machine, release) for machine in MACHINES}
        self.pythons = {machine: environment.python for machine, environment in self.environments.items()}

    def start(self, **options: str) -> None:
        """Start a new cloud on lab1 and join lab2 to it, with the commands of the release."""
        self.up(**options)
        token = self.nova0("lab1", "token").split()[-1]
        argument = token if self.release is PREVIEW else "-"
        self.nova0("lab2", "join", argument, "--fake", "--daemon", "--host", "lab2", stdin=token, **options)
        self.wait_for_hosts()

    def upgrade(self, machine: str) -> None:
        """Install the working tree on a machine, and run the commands that the manual gives for its role."""
        self.environments[machine].install(None)
        for words in documented_commands("controller" if machine == "lab1" else "host", self.home):
            self.nova0(machine, *words)

    def boot_on(self, api: Api, name: str, host: str) -> str:
        """Create a server on the given host, wait until it is active, and return its ID."""
        server = self.boot(api, name, availability_zone=f"nova:{host}")
        assert api("GET", f"/v2.1/servers/{server}")["server"]["OS-EXT-SRV-ATTR:host"] == host
        return server

    def agents(self, machine: str) -> dict[str, dict[str, Any]]:
        """Return the output of `nova0 agents --json` on a machine, by node name."""
        return {member["node"]: member for member in json.loads(self.nova0(machine, "agents", "--json"))}

    def wait_for_agent(self, machine: str, node: str, status: str) -> dict[str, Any]:
        """Wait until `nova0 agents` on a machine shows `node` with `status`, and return that entry."""

        def entry() -> dict[str, Any] | None:
            member = self.agents(machine).get(node)
            return member if member and member["status"] == status else None

        return wait_until(entry, lambda: f"{node} is {status}: {self.agents(machine)}", interval_s=0.2)

    def pids(self, machine: str) -> dict[str, int]:
        """Return the PIDs in a machine's lock files, by process name, without using the code under test."""
        return {path.stem: int(path.read_text()) for path in (self.home / machine / "run").glob("*.lock")}

    def logs(self, machine: str) -> str:
        """Return the contents of all log files of a machine."""
        return "".join(path.read_text() for path in sorted((self.home / machine / "log").glob("*.log")))

    def kill(self) -> None:
        """Kill every process that runs in this cloud's environments, even if its lock file was overwritten."""
        prefixes = tuple(f"{python}\0".encode() for python in self.pythons.values())

        def kill_remaining() -> list[int]:
            found = []
            for path in Path("/proc").glob("[0-9]*/cmdline"):
                with contextlib.suppress(OSError):
                    if path.read_bytes().startswith(prefixes):
                        found.append(int(path.parent.name))
                        os.kill(found[-1], signal.SIGKILL)
            return found

        wait_until(lambda: not kill_remaining(), "the processes of the cloud have ended")


@contextlib.contextmanager
def running(release: Release, directory: Path) -> Iterator[ReleasedCloud]:
    """Start a cloud of `release` under `directory`. On exit, kill it and print the end of its logs."""
    (directory / "home").mkdir()
    cloud = ReleasedCloud(directory / "home", directory / "env", release)
    try:
        cloud.start()
        yield cloud
    finally:
        cloud.kill()
        for machine in MACHINES:
            print(f"== logs of {machine}\n{cloud.logs(machine)[-6000:]}")
