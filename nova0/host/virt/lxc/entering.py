"""Builds the command that runs a program inside a running container."""

from __future__ import annotations

import os
import signal
from contextlib import suppress
from functools import partial
from pathlib import Path

from gevent import subprocess

from nova0.exec_protocol import Login, Start
from nova0.host.virt.lxc import application, counters, directories, start_scripts
from nova0.host.virt.lxc import disks as files
from nova0.host.virt.lxc.control import ContainerControl
from nova0.host.virt.lxc.setup import Setup
from nova0.host.virt.supervised import machine
from nova0.host.virt.supervised.driver import Guest
from nova0.objects.errors import DriverError

BOOT_WAIT_S = 90  # Until a system container is this old, a session waits for its user and its SSH server.
_LOGIN_SCRIPT = Path(__file__).with_name("login.sh").read_text()


def command(driver: ContainerControl, guest: Guest, start: Start) -> tuple[list[str], int]:
    """Return the command for the host, and the program's user ID in the container. Raise DriverError."""
    driver.init_pid(guest)  # This waits for a start to complete, and fails if the program has exited.
    setup, program, variables = Setup.of(guest), start.command, ["TERM=xterm"] * start.terminal
    uid, gid = (0, 0) if start.as_root else (setup.uid, setup.gid)
    if start.user:
        uid, gid, home = find_user(driver, guest, start.user)
        variables.append(f"HOME={home}")
    if start.login:
        program = _login(guest, start.login, " ".join(program))
    elif setup.directory != "/" and has_file(driver, guest, "/bin/sh"):
        program = ["/bin/sh", "-c", 'cd "$0"; exec "$@"', setup.directory, *program]  # lxc-attach has no option.
    options = ["--clear-env", f"--uid={uid}", f"--gid={gid}", *(f"--set-var={one}" for one in variables)]
    attach = [*directories.guard_command(setup), *driver.lxc_command("attach", guest), *options]
    return ["setsid", *["--ctty"] * start.terminal, *attach, "--", *program], uid


def find_user(driver: ContainerControl, guest: Guest, user: str) -> application.User:
    """Look up USER[:GROUP] on the container's root disk. Raise DriverError."""
    disk, is_volume = start_scripts.root_disk_of(guest), bool(Setup.of(guest).root_volume)
    return application.find_user(user, partial(files.read, disk, driver.first_id_of(guest), is_volume=is_volume))


def has_file(driver: ContainerControl, guest: Guest, path: str) -> bool:
    """Check in another process, because a FUSE file system of the container can block it forever."""
    with suppress(DriverError):
        return bool(machine.run("stat", f"/proc/{driver.init_pid(guest)}/root{path}"))
    return False


def kill(process: subprocess.Popen) -> None:
    """End the process of a `command`, and its program in the container."""
    if process.poll() is None:
        for pid in filter(None, (machine.child_of(process.pid), -process.pid)):
            with suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)


def _login(guest: Guest, login: Login, line: str) -> list[str]:
    if Setup.of(guest).is_application:
        raise DriverError("an OCI container has no logins")
    age_s = counters.init_age_s(guest) or 0
    wait_s, env = max(0, int(BOOT_WAIT_S - age_s)), [f"{name}={value}" for name, value in login.env.items()]
    return ["/bin/sh", "-c", _LOGIN_SCRIPT, "nova0", login.user, str(wait_s), line, *env]
