"""Prepares a container whose first process is the command of an OCI image."""

from __future__ import annotations

import ipaddress
import shutil
from collections.abc import Callable
from pathlib import Path

from nova0.host.virt.lxc.setup import Addressing, Setup
from nova0.objects import oci
from nova0.objects.errors import DriverError
from nova0.objects.instance import Instance
from nova0.objects.network.topology import FixedIpv4, Port
from nova0.system import atomic_file
from nova0.system.container_ids import IDS, NOBODY
from nova0.system.packages import install_hint

USER_CONFIG = "user.conf"


def configure(instance: Instance, process: oci.Process, setup: Setup, directory: Path) -> str:
    """Complete `setup`, and return the additional LXC configuration."""
    addresses = [one for port in instance.ports for one in port.addresses]
    servers = [server for one in addresses for server in one.dns] or [one.gateway for one in addresses if one.gateway]
    domains = dict.fromkeys(one.search for one in addresses if isinstance(one, FixedIpv4) and one.search)
    search = f"search {' '.join(domains)}\n" if domains else ""
    own_address = addresses[0].ip if addresses else "127.0.1.1"
    setup.user, setup.directory = process.user, process.directory
    setup.volume_paths = oci.unmounted_volumes(instance.image_properties, ())
    setup.network = {port.mac: addressing_of(port) for port in instance.ports}
    setup.files = {
        "/etc/hostname": f"{instance.hostname}\n",
        "/etc/hosts": f"127.0.0.1 localhost\n::1 localhost\n{own_address} {instance.hostname}\n",
        "/etc/resolv.conf": search + "".join(f"nameserver {server}\n" for server in dict.fromkeys(servers)),
    }
    atomic_file.write(directory / USER_CONFIG, b"", sync=False)
    settings = [
        ("include", directory / USER_CONFIG),
        ("init.cwd", process.directory),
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


def resolve_user(setup: Setup, read: Callable[[str, str], list[str]]) -> str:
    """Set the IDs of the image's USER[:GROUP] in `setup`, and return their LXC configuration. Raise DriverError."""
    if not setup.user:
        return "lxc.environment = HOME=/root\n"
    user, _, group = setup.user.partition(":")
    users, groups = (
        [line.split(":") + [""] * 7 for line in text.splitlines()] for text in read("/etc/passwd", "/etc/group")
    )
    _, _, uid, gid, _, home, *_ = next((one for one in users if user in (one[0], one[2])), ["", "", user, "0", "", ""])
    if group:
        gid = next((one[2] for one in groups if one[0] == group), group)
    if not all(id.isascii() and id.isdecimal() and len(id) <= 10 for id in (uid, gid)):
        raise DriverError(f"the image's user {setup.user} does not exist in it")
    setup.uid, setup.gid = (int(id) if int(id) < IDS else NOBODY for id in (uid, gid))  # Its files have that owner too.
    # LXC ignores lxc.init.groups in a user namespace, so the process has no supplementary groups.
    settings: dict[str, object] = {"init.uid": setup.uid, "init.gid": setup.gid}
    settings["environment"] = f"HOME={home if home and home.isprintable() else '/'}"
    return "".join(f"lxc.{key} = {value}\n" for key, value in settings.items())
