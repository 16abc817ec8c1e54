"""Runs a User-Mode Linux kernel in a sandbox. It is a program: `start.py UID KERNEL_ARGUMENT...`.

The monitor calls it in the guest's directory. Root in the guest can run code in the kernel's host process, so that
process has its own user, no network, and only its own disks. Two kinds of arguments are translated:
`ubdX=FILE` names a file in the guest's directory, and `vecN:TAP,OPTIONS` names a tap device.
"""

from __future__ import annotations

import fcntl
import os
import struct
import sys

MCONSOLE = "/tmp/guest/mconsole"  # noqa: S108 - This path is inside the sandbox.
_TUNSETIFF, _IFF_TAP, _IFF_NO_PI = 0x400454CA, 0x0002, 0x1000
# The kernel reboots by executing its argv[0], which is this script. Its status tells the monitor to start it again.
_RUN = "printf '#!/bin/sh\\nexit 75\\n' >/tmp/reboot && chmod +x /tmp/reboot && exec -a /tmp/reboot linux.uml \"$@\""


def _open_tap(name: str) -> int:
    tap = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(tap, _TUNSETIFF, struct.pack("16sH22x", name.encode(), _IFF_TAP | _IFF_NO_PI))
    os.set_inheritable(tap, True)
    return tap


def main(uid: str, arguments: list[str]) -> None:
    sandbox = ["bwrap", "--die-with-parent", "--new-session", "--unshare-pid", "--unshare-ipc", "--unshare-net"]
    sandbox += ["--unshare-uts", "--cap-drop", "ALL", "--cap-add", "CAP_SETUID", "--cap-add", "CAP_SETGID"]
    for path in ("/usr", "/bin", "/lib", "/lib64"):
        sandbox += ["--symlink", os.readlink(path), path] if os.path.islink(path) else ["--ro-bind-try", path, path]
    sandbox += ["--dev", "/dev", "--proc", "/proc", "--chdir", "/"]
    kernel, memory_mb = ["umid=guest", "uml_dir=/tmp"], 0
    for argument in arguments:
        name, _, value = argument.partition("=")
        if name == "mem":
            memory_mb = int(value.removesuffix("M"))
        elif name.startswith("ubd"):
            os.chown(value, int(uid), int(uid))
            sandbox += ["--bind", os.path.abspath(value), f"/{value}"]
        elif name.startswith("vec"):
            device, _, rest = argument.partition(":")
            tap, _, options = rest.partition(",")
            argument = f"{device}:transport=fd,fd={_open_tap(tap)},vec=0,{options}"
        kernel.append(argument)
    # The kernel keeps the guest's memory in a file in TMPDIR.
    sandbox += ["--size", str((memory_mb + 16) << 20), "--perms", "1777", "--tmpfs", "/tmp"]  # noqa: S108
    sandbox += ["--setenv", "TMPDIR", "/tmp", "--setenv", "HOME", "/tmp"]  # noqa: S108
    user = ["setpriv", "--reuid", uid, "--regid", uid, "--clear-groups", "--no-new-privs"]
    os.execvp("bwrap", [*sandbox, *user, "bash", "-c", _RUN, "bash", *kernel])  # noqa: S606


if __name__ == "__main__":
    main(sys.argv[1], sys.argv[2:])
