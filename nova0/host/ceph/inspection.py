"""Checks whether this host can run the Ceph add-on, without changing anything."""

from __future__ import annotations

import ctypes
import ipaddress
import json
import os
import re
import shutil
import socket
from collections.abc import Iterator
from pathlib import Path

from nova0.host.ceph import admin, disks, layout
from nova0.host.disk import copies
from nova0.host.network.requirements import PATH
from nova0.objects.ceph import Inspection
from nova0.objects.errors import VolumeError
from nova0.system.packages import install_hint

PACKAGES = {"ceph-mon": "ceph-mon", "ceph-osd": "ceph-osd", "ceph-mgr": "ceph-mgr", "qemu-img": "qemu-utils"}
MIN_MEMORY_BYTES = 3400 << 20  # A machine with 4 GiB reports less, because its firmware and graphics take a part.
_CLOCK_IS_UNSYNCHRONIZED = 5  # This is TIME_ERROR of adjtimex(2).


def inspect(state_dir: Path, address: str, disk: str, size_bytes: int, own: disks.Disk | None = None) -> Inspection:
    """Check a disk. `own` is the disk of the current member, whose space the same place can use again."""
    obstacles = list(_obstacles(state_dir, address))
    try:
        size_bytes = (own and own.check_reuse(disk, size_bytes)) or disks.check(state_dir, disk, size_bytes)
    except VolumeError as error:
        obstacles.append(error.message)
    if obstacles:
        return Inspection(obstacles=tuple(obstacles))
    release = re.search(r"version (\d+)\.", admin.run("ceph-osd", "--version"))
    warnings = tuple(_warnings(address, disk or state_dir))
    return Inspection(warnings=warnings, release=int(release[1]) if release else 0, size_bytes=size_bytes)


def _obstacles(state_dir: Path, address: str) -> Iterator[str]:
    if os.geteuid():
        yield "nova0 must run as root"
    if set(':"$') & set(str(state_dir)):
        yield f'Ceph cannot use the state directory {state_dir}, because its path contains :, " or $'
    missing = [package for program, package in PACKAGES.items() if not shutil.which(program, path=PATH)]
    if "qemu-utils" in missing or not copies.supports(shutil.which("qemu-img", path=PATH) or "", "rbd"):
        missing.append("qemu-block-extra")
    if missing:
        yield f"packages are missing: run `{install_hint(' '.join(missing))}`"
    if os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE") < MIN_MEMORY_BYTES:
        yield "it has less than 4 GiB of memory"
    if not address or (parsed := ipaddress.ip_address(address)).is_loopback or parsed.version != 4:
        yield "it needs an IPv4 address that the other hosts can reach: set my_ip"
    elif not layout.member_ids(state_dir) and _is_taken(address, layout.MONITOR_PORT):
        yield f"port {layout.MONITOR_PORT} is in use, probably by another Ceph cluster, which nova0 does not change"


def _is_taken(address: str, port: int) -> bool:
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((address, port))
        except OSError:
            return True
    return False


def _warnings(address: str, disk: str | Path) -> Iterator[str]:
    if disks.is_rotational(disk):
        yield f"{disk} is on a rotating disk, which makes every replicated server slow"
    for link in json.loads(admin.run("ip", "-json", "address", "show", "to", address)):
        if any(one.get("dynamic") for one in link.get("addr_info", ())):
            yield f"{address} comes from DHCP, and Ceph pauses while it follows new addresses: reserve it in the router"
        if "ifname" in link and Path("/sys/class/net", link["ifname"], "wireless").exists():
            yield f"{link['ifname']} is a Wi-Fi interface, and every write of a replicated server waits for it"
    if ctypes.CDLL(None).adjtimex(ctypes.create_string_buffer(512)) == _CLOCK_IS_UNSYNCHRONIZED:
        yield "the clock is not synchronized, which Ceph's monitors need: install systemd-timesyncd or chrony"
