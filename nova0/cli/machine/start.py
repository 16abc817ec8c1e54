"""Starting this machine's processes and waiting until they are ready; shared by `up` and `join`."""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from nova0.cli.failure import Failure
from nova0.cli.machine import processes, shutdown, wait
from nova0.cli.machine.role import Role
from nova0.config import CONF
from nova0.system import log_files

LOOK_EVERY_S = 0.02
MAX_POLL_INTERVAL_S = 2.0
MIN_FREE_BYTES = 1 << 20  # With less free space, a process may be unable to log why it could not start.


@dataclass
class Running:
    """A supervisor we started. `facts` by process name, as they stood when ready."""

    supervisor: subprocess.Popen[bytes]
    facts: dict[str, dict[str, Any]]

    def follow(self) -> int:
        """Wait until the supervisor exits, and stop it on Ctrl-C or SIGTERM. Guests keep running.

        If this process is the command `nova0`, a smaller program replaces it, and the call does not return."""
        try:
            if _is_the_command() and self.supervisor.poll() is None:
                self._exec_waiter()
            return self.supervisor.wait()
        except KeyboardInterrupt:
            self.end()
            raise

    def _exec_waiter(self) -> None:
        assert self.supervisor.stdin is not None
        os.set_inheritable(self.supervisor.stdin.fileno(), True)  # The supervisor exits when this pipe closes.
        sys.stdout.flush()
        sys.stderr.flush()
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, wait.STOP_SIGNALS)
        with contextlib.suppress(OSError):
            arguments = [str(self.supervisor.pid), Path("/proc/self/comm").read_text().strip(), *sys.orig_argv[1:]]
            os.execv(sys.executable, [sys.executable, "-I", "-S", wait.__file__, *arguments])  # noqa: S606
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)

    def end(self) -> None:
        self.supervisor.terminate()
        self.supervisor.wait()


def _is_the_command() -> bool:
    """Return False if another Python program has called `main`, and expects it to return."""
    program = sys.modules["__main__"]
    module = getattr(program.__spec__, "name", "")
    return module == "nova0.cli.main" or Path(getattr(program, "__file__", "")).name == "nova0"


def start(role: Role, state_path: Path, *, daemon: bool) -> subprocess.Popen[bytes]:
    """Start the supervisor: detached with its words in log/up.log, or tied to this process."""
    processes.forget_ended(state_path)
    has_guests = shutdown.is_supported() and "host" in role.runs and not role.is_simulated()
    if has_guests and (warning := shutdown.register(state_path)):
        print(f"nova0: {warning}", file=sys.stderr)
    command = [sys.executable, "-P", "-m", "nova0.cli.machine.supervise", "daemon" if daemon else "tied"]
    command += _processes(role)
    environment = role.for_children(state_path)
    if daemon:
        path = state_path / "log/up.log"
        log_files.make_folder(path.parent)
        log_files.turn_over(path)
        with open(path, "ab", opener=log_files.opener) as out:
            return subprocess.Popen(
                command,
                env=environment,
                stdin=subprocess.DEVNULL,
                stdout=out,
                stderr=out,
                start_new_session=True,
                cwd="/",
            )
    return subprocess.Popen(command, env=environment, stdin=subprocess.PIPE, start_new_session=True)


def _processes(role: Role) -> list[str]:
    """Return the processes to supervise. With use_local, the controller process also runs the host."""
    from nova0.processes import node_options  # noqa: F401 - It declares the option.

    if not CONF.conductor.use_local or "controller" not in role.runs:
        return role.runs
    if "host" not in role.runs:
        raise Failure("[conductor] use_local runs this machine's host, so it cannot be combined with --no-host")
    return ["controller"]


def wait_ready(
    role: Role,
    state_path: Path,
    supervisor: subprocess.Popen[bytes],
    seen: Callable[[str, dict[str, Any]], None] = lambda name, facts: None,
) -> Running:
    """Until every process says it is ready; `seen(name, facts)` as each does. A process that ends before is
    a Failure with its last words."""
    began = time.monotonic()
    deadline = began + CONF.start_timeout_s
    marks = {name: _size(state_path, name) for name in role.runs}
    ready: dict[str, dict[str, Any]] = {}
    running = Running(supervisor, ready)
    while len(ready) < len(role.runs):
        for name in role.runs:
            if name not in ready:
                facts = processes.facts(state_path, name)
                if facts is not None:
                    ready[name] = facts
                    seen(name, facts)
        if len(ready) == len(role.runs):
            break
        refused = next(
            (refusal for name in role.runs if name not in ready and (refusal := _refusal(state_path, name, marks))), ""
        )
        if role.follow_demotion(state_path):
            print("the standby was promoted, so this machine is now a plain host", flush=True)
            marks.setdefault("host", _size(state_path, "host"))
            ready.pop("controller", None)
            continue
        if supervisor.poll() is not None:
            if processes.runs_unseen(state_path):
                raise Failure(
                    f"{state_path} is in use by a nova0 process that is not visible from here (another container?): "
                    "stop it, or set NOVA0_STATE_PATH to another directory"
                )
            raise Failure(
                refused or _full_disk(state_path) or f"the supervisor exited immediately: see {state_path}/log/up.log"
            )
        if refused:
            running.end()
            raise Failure(refused)
        if time.monotonic() > deadline:
            running.end()
            waiting = ", ".join(name for name in role.runs if name not in ready)
            raise Failure(
                _full_disk(state_path)
                or f"{waiting}: not ready within {CONF.start_timeout_s:g} s: see {state_path}/log/. "
                "On a slow machine, raise the option start_timeout_s"
            )
        # On a slow machine, frequent polls of the ready files would take the CPU from the starting processes.
        time.sleep(min(max(LOOK_EVERY_S, (time.monotonic() - began) / 100), MAX_POLL_INTERVAL_S))
    return running


def _full_disk(state_path: Path) -> str:
    """Return an error message if the state directory has no free space, or else nothing."""
    if shutil.disk_usage(state_path).free >= MIN_FREE_BYTES:
        return ""
    return f"nova0 cannot start, because the disk of {state_path} is full: free space there, and try again"


def _size(state_path: Path, name: str) -> int:
    path = state_path / "log" / f"{name}.log"
    return path.stat().st_size if path.exists() else 0


def _refusal(state_path: Path, name: str, marks: dict[str, int]) -> str:
    """What a process that could not start said: its last line "nova0 NAME: ..."."""
    path = state_path / "log" / f"{name}.log"
    if not path.exists() or path.stat().st_size <= marks[name]:
        return ""
    with open(path, "rb") as log_file:
        log_file.seek(marks[name])
        lines = log_file.read().decode(errors="replace").splitlines()
    for line in reversed(lines):
        if line.startswith(f"nova0 {name}: ") or line.startswith("nova0: "):
            return line.removeprefix("nova0: ").removeprefix(f"nova0 {name}: ")
        crashed = "Error: " in line and not line.startswith(" ") and "Traceback (most recent call last):" in lines
        if crashed and processes.holder(state_path, name) is None:  # else it logged one, and goes on
            return f"{name} could not start: {line} (see {path})"
    return ""
