"""Polls the guest agents of virtual machines for the used space of their file systems."""

from __future__ import annotations

import logging
import time
import xml.etree.ElementTree as ET
from collections.abc import Callable, Collection
from dataclasses import dataclass
from typing import Any

import gevent
from msgspec.structs import replace

from nova0.host.virt.libvirt import guest_xml
from nova0.host.virt.libvirt.domain import guest_agent, volumes
from nova0.host.virt.libvirt.library import libvirt
from nova0.objects.diagnostics import MAX_BYTES, MAX_FILE_SYSTEMS, FileSystem, shown_path
from nova0.objects.errors import DriverError, InstanceNotFound

LOG = logging.getLogger(__name__)
POLL_INTERVAL_S, RETRY_S, MAX_AGE_S = 30.0, 600.0, 300.0
SLOW_S = 4.0  # An agent that takes longer is polled only every RETRY_S, so that it does not delay the others.
MAX_ENTRIES = 256
READ_ONLY_TYPES = frozenset({"cdfs", "cramfs", "erofs", "iso9660", "romfs", "squashfs", "udf"})


@dataclass
class _Guest:
    due_at: float = 0.0
    read_at: float = 0.0
    file_systems: tuple[FileSystem, ...] = ()


class Poller:
    """Asks one agent at a time in the background, so that stalled agents occupy at most one thread of libvirtd."""

    def __init__(self, on_guest: Callable[[str, str, Callable[[Any], Any]], Any]) -> None:
        self._on_guest = on_guest
        self._guests: dict[str, _Guest] = {}
        self._greenlet: gevent.Greenlet | None = None

    def latest(self, uuids: Collection[str]) -> dict[str, tuple[FileSystem, ...]]:
        """Return the last answers of these guests without waiting, and begin to refresh them."""
        self._guests = {uuid: self._guests.get(uuid) or _Guest() for uuid in uuids}
        if not self._greenlet:
            self._greenlet = gevent.spawn(self._poll)
        oldest = time.monotonic() - MAX_AGE_S
        return {uuid: one.file_systems for uuid, one in self._guests.items() if one.read_at > oldest}

    def close(self) -> None:
        if self._greenlet:
            self._greenlet.kill(block=False)

    def _poll(self) -> None:
        for uuid, guest in sorted(self._guests.items(), key=lambda item: item[1].due_at):
            if (began := time.monotonic()) < guest.due_at:
                return
            try:
                found = self._on_guest("reading the file systems of", uuid, read)
            except (DriverError, InstanceNotFound, UnicodeError) as error:
                LOG.debug("%s: its file systems are unknown: %.200r", uuid, str(error))
                found = ()
            now = time.monotonic()
            guest.due_at = now + (RETRY_S if now - began > SLOW_S else POLL_INTERVAL_S if found else 0)
            if found:
                guest.read_at, guest.file_systems = now, with_growth(found, guest.file_systems)


def read(domain: Any) -> tuple[FileSystem, ...]:
    """Ask the agent of a running guest, if one is connected. This runs on a native thread."""
    devices = ET.fromstring(domain.XMLDesc()).findall("devices")[0]  # noqa: S314 - libvirt has written it.
    if devices.find(f"channel/target[@name='{guest_xml.AGENT_CHANNEL}'][@state='connected']") is None:
        return ()
    read_only = {target.attrib["dev"] for target in devices.iterfind("disk[readonly]/target")}
    domain.agentSetResponseTimeout(guest_agent.TIMEOUT_S)
    info = domain.guestInfo(libvirt.VIR_DOMAIN_GUEST_INFO_FILESYSTEM)
    return parse(info, volumes.attachments_by_device(domain), read_only)


def parse(info: dict[str, Any], attachments: dict[str, str], read_only: Collection[str]) -> tuple[FileSystem, ...]:
    """Return the plausible file systems of an agent's answer, which the tenant controls."""
    found: dict[str, FileSystem] = {}
    for number in range(min(info.get("fs.count", 0), MAX_ENTRIES)):
        name, path, kind, used, total, disk = (
            info.get(f"fs.{number}.{key}")
            for key in ("name", "mountpoint", "fstype", "used-bytes", "total-bytes", "disk.0.alias")
        )
        if used is None or not total or not 0 <= used <= total <= MAX_BYTES or str(kind).lower() in READ_ONLY_TYPES:
            continue
        one = FileSystem(shown_path(str(path)), used, total, attachments.get(str(disk)))
        if one.is_root or str(name) not in found:  # A device can be mounted several times.
            found[str(name)] = replace(one, can_grow=one.is_root or bool(one.attachment_id))
        if disk in read_only:
            del found[str(name)]
    return tuple(sorted(found.values(), key=lambda one: (not one.can_grow, one.path))[:MAX_FILE_SYSTEMS])


def with_growth(found: tuple[FileSystem, ...], before: tuple[FileSystem, ...]) -> tuple[FileSystem, ...]:
    """Mark the file systems whose used space has changed. An agent does not say which ones are mounted read-only."""
    earlier = {one.path: one for one in before}
    return tuple(
        replace(one, can_grow=True)
        if (old := earlier.get(one.path)) and (old.can_grow or old.used_bytes != one.used_bytes)
        else one
        for one in found
    )
