"""Ports, disk, memory and clock."""

from __future__ import annotations

import errno
import os
import shutil
import socket
import time
from pathlib import Path

from nova0.drivers.findings import BLOCKS, OK, WARNING, Finding, Look
from nova0.system.clock import EARLIEST_TIME
from nova0.system.packages import install_hint

DISK_BLOCKS_MB, DISK_WARNS_MB = 200, 2048
MEMORY_WARNS_MB = 512
DOOR_PORT = 7740
LATEST = EARLIEST_TIME + 10 * 365 * 86400  # A later date is believed only if a time service runs.


def check(look: Look) -> list[Finding]:
    return [*_ports(look), disk(look.state_path), _memory(look), _clock(look)]


def _ports(look: Look) -> list[Finding]:
    if look.running:
        return [Finding("ports", OK, "in use by the running nova0")]
    findings = []
    for name, listen, port, level, remedy in (
        ("API port", look.listen, look.port, BLOCKS, "stop the process that uses the port, or run `nova0 up --port N`"),
        (
            "mesh door",
            "",
            DOOR_PORT,
            WARNING,
            "`nova0 up` will choose another port, which you must specify on hosts without mDNS",
        ),
    ):
        with socket.socket(socket.AF_INET6 if ":" in listen else socket.AF_INET, socket.SOCK_STREAM) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind((listen, port))
                findings.append(Finding(name, OK, f"{port} is free"))
            except OSError as error:
                is_gone = error.errno == errno.EADDRNOTAVAIL
                found = f"{listen} is not an address of this machine" if is_gone else f"{port}: {error.strerror}"
                findings.append(Finding(name, level, found, _new_address_advice() if is_gone else remedy))
    return findings


def _new_address_advice() -> str:
    from nova0.processes.node_options import reachable_address

    return f"give the machine that address again, or run `nova0 up --daemon --public {reachable_address('::')}`"


def disk(state_path: Path) -> Finding:
    """Free space where guests' disks will be."""
    place = next(path for path in (state_path, *state_path.parents) if path.exists())
    free_mb = shutil.disk_usage(place).free // 2**20
    found = f"{free_mb} MB free in {place}"
    remedy = "free space, or set state_path to a larger disk"
    if free_mb < DISK_BLOCKS_MB:
        return Finding("disk", BLOCKS, found, remedy)
    return Finding("disk", WARNING, found, remedy) if free_mb < DISK_WARNS_MB else Finding("disk", OK, found)


def _memory(look: Look) -> Finding:
    for line in look.text("/proc/meminfo").splitlines():
        if line.startswith("MemAvailable:"):
            free_mb = int(line.split()[1]) // 1024
            level = WARNING if free_mb < MEMORY_WARNS_MB else OK
            return Finding("memory", level, f"{free_mb} MB free", "" if level == OK else "few guests will fit")
    return Finding("memory", WARNING, "the kernel does not report the available memory", "mount /proc")


def _clock(look: Look) -> Finding:
    synced = (look.root / "run/systemd/timesync/synchronized").exists()
    keeper = next((name for name in ("chronyd", "ntpd", "systemd-timesyncd") if _runs(look, name)), None)
    if time.time() < EARLIEST_TIME or (time.time() >= LATEST and not (synced or keeper)):
        found = time.strftime("the system date is %Y-%m-%d, so downloads over HTTPS and signed AWS requests can fail")
        remedy = f"set it: date -s 'YYYY-MM-DD HH:MM'; then {install_hint('chrony', look.root)}"
        return Finding("clock", BLOCKS, found, remedy)
    if synced or keeper:
        return Finding("clock", OK, f"synchronized by {keeper or 'systemd-timesyncd'}")
    return Finding("clock", WARNING, "no time synchronization service was found", install_hint("chrony", look.root))


def _runs(look: Look, name: str) -> bool:
    for entry in os.scandir(look.root / "proc"):
        if entry.name.isdigit() and look.text(f"/proc/{entry.name}/comm") == name[:15]:
            return True
    return False
