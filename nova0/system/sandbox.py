"""Runs a program under bubblewrap, without a network, privileges or any files of the host except its programs.

Root's programs run as another user. Ubuntu's AppArmor profile denies all capabilities to the children of bwrap, so
those cannot change their user. bwrap therefore only creates the namespaces, and the program enters them from outside.
This module runs without site-packages, so it imports only the standard library.
"""

from __future__ import annotations

import contextlib
import json
import os
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import NoReturn

_NAMESPACES = ("pid", "ipc", "net", "uts")


def command(uid: int, options: Sequence[str], program: Sequence[str]) -> list[str]:
    """Return a command that runs `program` with further options of bwrap, and as `uid` if the caller is root.

    The program's environment has only PATH. The sandbox ends with the program, the command or the command's parent.
    """
    return [sys.executable, "-I", "-S", __file__, str(uid), json.dumps(list(options)), *program]


def execute(uid: int, options: Sequence[str], program: Sequence[str]) -> NoReturn:
    """Replace this process with the sandbox that `command` describes."""
    bwrap = ["bwrap", "--die-with-parent", "--new-session", "--cap-drop", "ALL", "--dev", "/dev", "--proc", "/proc"]
    bwrap += [f"--unshare-{kind}" for kind in _NAMESPACES]
    for path in ("/usr", "/bin", "/lib", "/lib64"):
        bwrap += ["--symlink", os.readlink(path), path] if os.path.islink(path) else ["--ro-bind-try", path, path]
    bwrap += ["--chdir", "/"] if "--chdir" not in options else []
    environment = {"PATH": os.environ.get("PATH", os.defpath)}
    if os.geteuid() != 0:
        os.execvpe("bwrap", [*bwrap, *options, *program], environment)  # noqa: S606
    first_pid = _create_namespaces([*bwrap, *options], environment)
    words = ["setpriv", "--pdeathsig=KILL", "nsenter", f"--target={first_pid}", "--no-fork", "--mount", "--wd"]
    words += [f"--{kind}" for kind in _NAMESPACES]
    # The shell forks, because nsenter would stop together with a stopped program, and then miss the program's end.
    words += ["sh", "-c", '"$@"; exit $?', "sh", "setsid", "setpriv", f"--reuid={uid}", f"--regid={uid}"]
    words += ["--clear-groups", "--inh-caps=-all", "--bounding-set=-all", "--no-new-privs"]
    os.execvpe("setpriv", [*words, *program], environment)  # noqa: S606


def _create_namespaces(bwrap: list[str], environment: dict[str, str]) -> int:
    """Start an idle sandbox, and return the ID of its first process once it is complete. Exit if bwrap fails."""
    reader, writer = os.pipe()
    idle = subprocess.Popen(
        [*bwrap, "--info-fd", str(writer), "sh", "-c", "echo && exec sleep infinity"],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        pass_fds=[writer],
        env=environment,
    )
    os.close(writer)
    if not (idle.stdout and idle.stdout.readline()):
        sys.exit(idle.wait() or 1)
    with open(reader) as info:
        return int(json.load(info)["child-pid"])


def namespace_remedy(settings: Path = Path("/proc/sys")) -> str:
    """Return what the administrator can do if this process cannot create or use namespaces."""
    if os.geteuid() == 0:
        return "run nova0 on a machine or in a container that lets root create namespaces and mounts"
    for name, value, remedy in (
        ("user/max_user_namespaces", "0", "or raise the sysctl user.max_user_namespaces"),
        ("kernel/unprivileged_userns_clone", "0", "or set the sysctl kernel.unprivileged_userns_clone to 1"),
        ("kernel/apparmor_restrict_unprivileged_userns", "1", "because AppArmor restricts other users' namespaces"),
    ):
        with contextlib.suppress(OSError):
            if (settings / name).read_text().strip() == value:
                return f"run nova0 as root, {remedy}"
    return "run nova0 as root, or allow unprivileged user namespaces on this machine"


if __name__ == "__main__":
    execute(int(sys.argv[1]), json.loads(sys.argv[2]), sys.argv[3:])
