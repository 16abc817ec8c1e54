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
from pathlib import Path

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
    from nova0.system.sandbox import execute

    sandbox: list[str] = []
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
    variables = ["TMPDIR=/tmp", "HOME=/tmp", "LC_ALL=C"]
    execute(int(uid), sandbox, ["env", *variables, "bash", "-c", _RUN, "bash", *kernel])


if __name__ == "__main__":
    sys.path.append(str(Path(__file__).parents[4]))
    main(sys.argv[1], sys.argv[2:])
