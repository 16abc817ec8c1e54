"""Sets up a container from the host. It is a program, which LXC runs before the container's first process starts.

The driver runs it too, for later changes. It reads the container's `Setup`, and imports only the standard library.
"""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

from nova0.host.shares import devices, usb
from nova0.host.virt.lxc import addressing, application_files, volume_mount
from nova0.host.virt.lxc.namespaces import LXC_PATH as LXC_PATH
from nova0.host.virt.lxc.namespaces import SETUP as SETUP
from nova0.host.virt.lxc.namespaces import Container, in_child, running_id
from nova0.system import mounts

STARTED = "started"  # This file is in the container's directory.
Setup = dict[str, Any]


def main(directory: str, action: str, pid: str = "", subject: str = "") -> None:
    os.chdir(directory)
    os.umask(0o022)
    os.environ["PATH"] = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
    with open(SETUP) as file:
        setup = json.load(file)
    container = Container(int(pid or os.environ["LXC_PID"]), running_id(setup))
    actions = {
        "start": lambda: _start(container, setup),
        "network": lambda: addressing.configure(container, setup, subject),
        "usb": lambda: _plug_devices(container, setup),
        "devices": lambda: _mount_device_nodes(container, setup),
        "attach": lambda: _mount_volume(container, setup, subject),
        "detach": lambda: container.unmount(setup["volumes"][subject]["path"]),
    }
    try:
        actions[action]()
    except OSError as error:
        if action == "start":  # LXC discards the output of a hook.
            os.write(os.open("console.log", os.O_WRONLY | os.O_APPEND | os.O_CREAT, 0o600), f"{error}\n".encode())
        sys.exit(str(error))


def _start(container: Container, setup: Setup) -> None:
    _leave_apparmor_profile()
    if setup["files"]:
        in_child(partial(application_files.prepare, container, setup))
        _privately("the network cannot be configured", partial(addressing.configure, container, setup))
    mount_files(container, setup)
    if setup.get("enters_directory"):
        application_files.enter_working_directory(container, setup["directory"])
    _plug_devices(container, setup)
    _mount_device_nodes(container, setup)
    with suppress(FileExistsError):
        os.mknod(STARTED)


def mount_files(container: Container, setup: Setup) -> None:
    """Mount the volumes, the shared directories and each tmpfs."""
    volumes = {id: one for id, one in setup["volumes"].items() if id != setup.get("root_volume")}
    work = [(one["path"], partial(_mount_volume, container, setup, id)) for id, one in volumes.items()]
    directories = [one for one in setup["shares"] if one["kind"] in ("directory", "file")]
    work += [(one["path"], partial(_mount_directory, container, one)) for one in directories]
    work += [(path, partial(application_files.mount_tmpfs, container, setup, path)) for path in setup.get("tmpfs", ())]
    for _, step in sorted(work, key=lambda one: one[0]):  # A mount comes before those below it.
        step()


def _leave_apparmor_profile() -> None:
    """Drop the profile that a hook inherits from lxc-start. It allows this change, but only LXC's own mounts."""
    attribute = "/proc/self/attr/apparmor/current"
    try:
        with open(attribute) as file:
            profile = file.read()
    except OSError:  # The kernel has no AppArmor.
        return
    if "lxc-start" in profile:
        os.write(os.open(attribute, os.O_WRONLY), b"changeprofile unconfined")


def _privately(failure: str, step: Callable[[], None]) -> None:
    """Run a step in a child process with its own mount namespace."""

    def work() -> None:
        mounts.enter_private_namespace()
        with suppress(OSError):  # The background process must not keep the root disk mounted.
            mounts.unmount(LXC_PATH, lazy=True)
        step()

    try:
        in_child(work)
    except OSError as error:
        raise OSError(f"{failure}: {error}") from None


def _mount_volume(container: Container, setup: Setup, id: str) -> None:
    _privately(
        f"the volume for {setup['volumes'][id]['path']} cannot be mounted",
        partial(volume_mount.mount, container, id, setup),
    )


def _mount_directory(container: Container, share: Setup) -> None:
    from nova0.host.virt.lxc import directory_mounts

    if not os.path.exists(prepared := f"{directory_mounts.PREPARED}/{share['id']}"):
        # An earlier release has started the container, so it reboots without a guard.
        directory_mounts.prepare(share, container.first_id, None)
    try:
        container.mount(prepared, share["path"])
    except OSError as error:
        raise OSError(f"share {share['name']} cannot be mounted: {error}") from None


def _plug_devices(container: Container, setup: Setup) -> None:
    """Mount the host's own nodes, because the kernel revokes their permissions when the device is unplugged."""
    for share in setup["shares"]:
        if share["kind"] == "usb" and (device := usb.find(share["source"])) and (nodes := device.nodes()):
            container.mount(next((one for one in nodes if one.startswith("/dev/tty")), nodes[0]), share["path"])
            for node in nodes:
                container.mount(node, node)
                os.chown(node, container.first_id + setup["uid"], -1)


def _mount_device_nodes(container: Container, setup: Setup) -> None:
    """Mount the private nodes that the driver has created for the shared character devices that are present."""
    uuid = os.path.basename(os.getcwd())
    for share in setup["shares"]:
        if (node := devices.node(uuid, share["id"])).exists():
            container.mount(str(node), share["path"])
