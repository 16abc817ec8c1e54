"""Run nova0 commands on a simulated machine that has its own state directory and home, and listens on loopback."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tests.ports import free_port


def clean_environment(home: Path) -> dict[str, str]:
    """Return this process's environment with another home and without any setting of nova0 or OpenStack."""
    kept = {key: value for key, value in os.environ.items() if not key.startswith(("NOVA0_", "OS_", "XDG_", "SUDO_"))}
    return {**kept, "HOME": str(home)}


class Machine:
    """A machine whose files are all in `folder`. Its host name is the name of that directory."""

    inside: tuple[str, ...] = ()  # These words run a command in the machine's network namespace.

    def __init__(self, folder: Path) -> None:
        self.folder, self.name, self.state = folder, folder.name, folder / "state"
        (folder / "home").mkdir(parents=True, exist_ok=True)
        port_file = folder / "join-port"
        if not port_file.exists():
            port_file.write_text(str(free_port()))
        self.environment = {
            **clean_environment(folder / "home"),
            "NOVA0_STATE_PATH": str(self.state),
            "NOVA0_MY_IP": "127.0.0.1",
            "NOVA0_MESH__LISTEN": "127.0.0.1",
            "NOVA0_MESH__MDNS": "false",
            "NOVA0_MESH__DOOR_PORT": port_file.read_text(),
        }

    def run(self, *words: str, code: int | None = 0, **variables: str) -> subprocess.CompletedProcess[str]:
        """Run a command with empty input, and verify its exit code unless `code` is None."""
        done = subprocess.run(
            [*self.inside, sys.executable, "-m", "nova0.cli.main", *words],
            env={**self.environment, **variables},
            cwd=self.folder,
            input="",
            capture_output=True,
            text=True,
            timeout=120,
        )
        assert code in (None, done.returncode), f"{words}: {done.returncode}\n{done.stdout}\n{done.stderr}"
        return done

    def json(self, *words: str, code: int | None = 0) -> Any:
        """Run a command with --json and return its decoded output."""
        return json.loads(self.run(*words, "--json", code=code).stdout)

    def remove(self) -> None:
        """Stop this machine's processes and remove its state."""
        if not self.state.exists():
            return
        if (self.state / "mesh/signer.key").exists():
            self.run("destroy", "--purge", "--force", "--yes")
        else:
            self.run("leave", "--purge", "--without-controller", "--delete-volumes", "--yes")


@contextmanager
def fake_cloud(folder: Path) -> Iterator[Machine]:
    """Start a cloud with the fake driver on the machine lab1. On exit, remove every machine in `folder`."""
    controller = Machine(folder / "lab1")
    try:
        controller.run("up", "--fake", "--daemon", "--port", str(free_port()), "--host", controller.name)
        yield controller
    finally:
        for state in sorted(folder.glob("*/state"), reverse=True):
            Machine(state.parent).remove()
