"""Prepares a container whose first process is the command of an OCI image."""

from __future__ import annotations

import ipaddress
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import NamedTuple

from nova0.host.virt.lxc.application_files import PLACEHOLDER
from nova0.host.virt.lxc.setup import Addressing, Setup
from nova0.objects import oci
from nova0.objects.errors import DriverError
from nova0.objects.instance import Instance
from nova0.objects.network.topology import FixedIpv4, Port
from nova0.system import atomic_file
from nova0.system.container_ids import IDS, NOBODY
from nova0.system.packages import install_hint

USER_CONFIG = "user.conf"


class User(NamedTuple):
    uid: int
    gid: int
    home: str


def configure(instance: Instance, process: oci.Process, setup: Setup, directory: Path) -> str:
    """Complete `setup`, and return the additional LXC configuration."""
    addresses = [one for port in instance.ports for one in port.addresses]
    servers = [server for one in addresses for server in one.dns] or [one.gateway for one in addresses if one.gateway]
    domains = dict.fromkeys(one.search for one in addresses if isinstance(one, FixedIpv4) and one.search)
    search = f"search {' '.join(domains)}\n" if domains else ""
    own_address = addresses[0].ip if addresses else "127.0.1.1"
    setup.user, setup.directory = process.user, process.directory
    own = oci.settings_of(instance.user_data)
    setup.is_own_directory, setup.follows_mounts = bool(own.workdir), instance.has_workdir_on_mounts
    setup.tmpfs = {path: options.split(",") for path, options in own.tmpfs.items()}
    setup.has_host_time_zone, setup.stop_timeout_s = own.host_timezone, own.stop_timeout_s
    setup.health_check = oci.health_check(
        instance.image_properties, instance.user_data, by_default=instance.checks_health
    )
    setup.volume_paths = oci.unmounted_volumes(instance.image_properties, ())
    setup.network = {port.mac: addressing_of(port) for port in instance.ports}
    setup.files = {
        "/etc/hostname": f"{instance.hostname}\n",
        "/etc/hosts": f"127.0.0.1 localhost\n::1 localhost\n{own_address} {instance.hostname}\n",
        "/etc/resolv.conf": search + "".join(f"nameserver {server}\n" for server in dict.fromkeys(servers)),
    }
    atomic_file.write(directory / USER_CONFIG, b"", sync=False)
    settings = [
        ("init.cwd", process.directory),
        ("include", directory / USER_CONFIG),
        (
            "signal.halt",
            process.stop_signal if process.stop_signal.isdecimal() else "SIG" + process.stop_signal.removeprefix("SIG"),
        ),
        ("mount.entry", "shm dev/shm tmpfs nosuid,nodev,mode=1777,create=dir"),
        *(
            ("environment", f"{name}={value}")
            for name, value in (
                {"HOSTNAME": instance.hostname} | instance.metadata_options.environment() | process.env
            ).items()
        ),
    ]
    return "".join(f'lxc.{name} = "{value}"\n' for name, value in settings)  # LXC removes only the outer quotes.


def addressing_of(port: Port) -> Addressing:
    """Return static settings, except on a provider network, whose own DHCP server may choose another address."""
    found = Addressing()
    for one in port.addresses:
        if isinstance(one, FixedIpv4) and one.dhcp and port.segment:
            if shutil.which("busybox") is None:
                raise DriverError(f"an OCI container on a provider network needs udhcpc: {install_hint('busybox')}")
            found.dhcp = True
            continue
        is_ipv6 = ":" in one.ip
        found.addresses.append(f"{one.ip}/{one.prefix_length}{' nodad' if is_ipv6 else ''}")
        routes = [(route.destination, route.nexthop) for route in one.routes]
        routes += [("::/0" if is_ipv6 else "0.0.0.0/0", one.gateway)] if one.gateway else []
        for destination, gateway in routes:
            is_direct = ipaddress.ip_address(gateway).is_unspecified
            found.routes.append(destination if is_direct else f"{destination} via {gateway} onlink")
    return found


def find_user(wanted: str, read: Callable[[str, str], list[str]]) -> User:
    """Look up USER[:GROUP] with `read`. As in Docker, a number need not exist. Raise DriverError."""
    user, _, group = wanted.partition(":")
    users, groups = (
        [line.split(":") + [""] * 7 for line in text.splitlines()] for text in read("/etc/passwd", "/etc/group")
    )
    unknown = ["", "", "0" if user == "root" else user, "0", "", ""]
    _, _, uid, gid, _, home, *_ = next((one for one in users if user in (one[0], one[2])), unknown)
    if group:
        gid = next((one[2] for one in groups if one[0] == group), "0" if group == "root" else group)
    if not all(id.isascii() and id.isdecimal() and len(id) <= 10 for id in (uid, gid)):
        raise DriverError(f"the user {wanted} does not exist in the container: give another one, or a number")
    ids = [int(id) if int(id) < IDS else NOBODY for id in (uid, gid)]  # Its files have that owner too.
    return User(ids[0], ids[1], home if home and home.isprintable() else "/")


def resolve_user(setup: Setup, read: Callable[[str, str], list[str]]) -> str:
    """Set the IDs of the container's user in `setup`, and return their LXC configuration. Raise DriverError."""
    if not setup.user:
        return "lxc.environment = HOME=/root\n"
    setup.uid, setup.gid, home = find_user(setup.user, read)
    # LXC ignores lxc.init.groups in a user namespace, so the process has no supplementary groups.
    settings = {"init.uid": setup.uid, "init.gid": setup.gid, "environment": f"HOME={home}"}
    return "".join(f"lxc.{key} = {value}\n" for key, value in settings.items())


def choose_directory(setup: Setup) -> str:
    """Record in `setup` how the program gets to its working directory, and return the LXC configuration for that."""
    mounted = [*(one.path for one in setup.data_volumes.values()), *(one.path for one in setup.shares)]
    is_covered = oci.is_inside(setup.directory, [*setup.tmpfs, *(mounted if setup.follows_mounts else ())])
    setup.enters_directory = setup.directory != "/" and (is_covered or setup.is_own_directory)
    entry = f"workdir {PLACEHOLDER[1:]} tmpfs create=dir"
    return f"lxc.mount.entry = {entry}\nlxc.init.cwd = {PLACEHOLDER}\n" if setup.enters_directory else ""
