"""What an attack of this folder gets: a cloud of real processes on the fake driver, the command line, a folder.

An attack is a file with a docstring (its first line is printed), BEFORE (what commit 1954956 answered), NEEDS where it
needs more than Python, and `attack(world)`, which returns whether it held, and the answer in a line. One that needs
a test's laboratory (real guests, scripted hosts) names that test as TEST instead: what it prints is the answer.
"""

from __future__ import annotations

from gevent import monkey

if __name__ == "__main__":
    monkey.patch_all()

import importlib
import json
import os
import re
import subprocess
import sys
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from tests.faults.processes import Cloud
from tests.machine import Machine
from tests.ports import free_port


class World:
    """Everything made through it is stopped and removed at the end."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._ends = ExitStack()

    def end(self) -> None:
        self._ends.close()

    def defer(self, action: Callable[..., Any], *arguments: Any) -> None:
        """Done at the end, the last first."""
        self._ends.callback(action, *arguments)

    def cloud(self, hosts: int = 1, **host_options: str) -> Cloud:
        """A started controller `ctl` and hosts lab1..labN with `host_options` as environment variables; logged in as
        the administrator (`cloud.session`), with an image and a network; `cloud.boot()` makes a server."""
        cloud = Cloud(self.folder, hosts, **host_options)
        self.defer(cloud.stop)
        return cloud.start()

    def nova0(self, *words: str, state: Path | None = None, **more: str) -> subprocess.CompletedProcess[str]:
        """Run a command, whatever its exit code is. `more` has `stdin` and environment variables."""
        return Machine(self.folder, state or self.folder / "state").run(*words, code=None, **more)

    def shell(self, script: str) -> str:
        """Lines as a person types them, and all that they print. It is a machine of its own (needs root): its network,
        processes, mounts and name are gone afterwards. `up` starts a cloud there; `openstack` is its administrator."""
        clients = os.environ.get("NOVA0_TEST_CLIENTS", Path(".venv-clients/bin").absolute())
        environment = {name: value for name, value in os.environ.items() if "proxy" not in name.lower()} | {
            "PATH": f"{Path(sys.executable).parent}:{clients}:{os.environ['PATH']}",
            "NOVA0_STATE_PATH": str(self.folder / "state"),
        }
        first = """ip link set lo up; exec 2>&1
            up() { nova0 up --fake --daemon "$@" >up.log 2>&1 || { tail -n 1 up.log; false; }; }
            openstack() { command openstack --os-cloud nova0-admin "$@"; }
        """
        apart = ["unshare", "--net", "--uts", "--pid", "--fork", "--mount-proc", "--kill-child"]
        words = [*apart, "bash", "-c", first + script]
        return subprocess.run(words, env=environment, cwd=self.folder, capture_output=True, text=True).stdout.strip()

    def test(self, name: str) -> tuple[bool, str]:
        """Whether that test passes, and the end of what it printed."""
        words = [sys.executable, "-m", "pytest", "-rP", "--tb=line", "--show-capture=stdout", name]
        words.append(f"--basetemp={self.folder}/t")
        done = subprocess.run(words, capture_output=True, text=True)
        printed = re.findall(r"Captured stdout call -+\n(.*?)^(?:[-_=]{3}|\d+ passed)", done.stdout, re.S | re.M)
        result = done.stdout.strip().rpartition("\n")[2]
        return done.returncode == 0 and " passed" in result, f"{' '.join(printed)} ({name}: {result})"

    free_port = staticmethod(free_port)


def run(name: str, folder: Path) -> tuple[bool, str]:
    """Run an attack, and return whether nova0 has withstood it, and the answer."""
    world = World(folder)
    try:
        case = importlib.import_module(name)
        return world.test(case.TEST) if hasattr(case, "TEST") else case.attack(world)
    finally:
        world.end()


def main(name: str, folder: str) -> int:
    held, answer = run(name, Path(folder))
    print(json.dumps([bool(held), " ".join(str(answer).split())]))
    return 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
