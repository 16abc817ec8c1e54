"""A running guest's root disk as it was at one moment, by libvirt's backup job. The guest runs on meanwhile."""

from __future__ import annotations

import xml.etree.ElementTree as ET
from collections.abc import Callable
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any

import gevent

from nova0.host.disk import copies
from nova0.host.disk.ownership import Owner
from nova0.host.virt.libvirt.domain import guest_agent
from nova0.host.virt.libvirt.library import libvirt
from nova0.objects.errors import DriverError

LOOK_S = 0.1
THAW_TRIES = 12
ROOT = "vda"

OnDomain = Callable[[Callable[[Any], Any]], Any]  # runs a function of the domain on a real thread


def copy(
    on_domain: OnDomain,
    slow: AbstractContextManager[Any],
    target: Path,
    owner: Owner,
    must_quiesce: bool,
    check: Callable[[], None],
) -> None:
    """In the loop; `slow` is held for calls to its agent. Raises DriverError, and what `check` raises; then
    `abort` is due."""
    wait_for_end(on_domain, check)  # A job may have been aborted just now.
    copies.make_empty(target, on_domain(lambda domain: domain.blockInfo(ROOT)[0]), owner)
    with slow:
        has_agent = on_domain(guest_agent.answers)
    try:
        with slow:
            on_domain(lambda domain: _begin(domain, target, has_agent, must_quiesce))
    finally:
        if has_agent:
            see_thawed(on_domain, slow, check)
    wait_for_success(on_domain, check)


def wait_for_end(on_domain: OnDomain, check: Callable[[], None]) -> None:
    """Wait until the domain has no job."""
    while on_domain(_under_way):
        check()
        gevent.sleep(LOOK_S)


def wait_for_success(on_domain: OnDomain, check: Callable[[], None]) -> None:
    """Wait for the domain's backup job, and raise DriverError if it has failed."""
    wait_for_end(on_domain, check)
    ended = on_domain(lambda domain: domain.jobStats(libvirt.VIR_DOMAIN_JOB_STATS_COMPLETED))
    if ended.get("type") != libvirt.VIR_DOMAIN_JOB_COMPLETED:
        why = ended.get("errmsg", "the copy was interrupted")
        raise DriverError(f"{why}: check that the host has space for a copy of the disk, and try again")


def abort(domain: Any) -> None:
    """End what a copy has left: its job, and frozen file systems."""
    guest_agent.thaw(domain)
    if _under_way(domain):
        domain.abortJob()


def see_thawed(on_domain: OnDomain, slow: AbstractContextManager[Any], check: Callable[[], None]) -> None:
    """A guest with much to flush freezes after libvirt has given up waiting, and takes no thaw before that."""
    for _ in range(THAW_TRIES):
        with slow:
            if on_domain(guest_agent.thaw):
                return
        check()
        gevent.sleep(LOOK_S)
    raise DriverError("the guest agent does not answer, and may have frozen the file systems: reboot the server")


def _begin(domain: Any, target: Path, has_agent: bool, must_quiesce: bool) -> None:
    backup = ET.Element("domainbackup", mode="push")
    disk = ET.SubElement(ET.SubElement(backup, "disks"), "disk", name=ROOT, type="file")
    ET.SubElement(disk, "target", file=str(target))
    ET.SubElement(disk, "driver", type="qcow2")
    try:
        if not (has_agent and guest_agent.freeze(domain)) and must_quiesce:
            raise DriverError("the image sets os_require_quiesce, but no guest agent answers: stop the server first")
        text = ET.tostring(backup, encoding="unicode")
        domain.backupBegin(text, None, libvirt.VIR_DOMAIN_BACKUP_BEGIN_REUSE_EXTERNAL)
    finally:
        if has_agent:
            guest_agent.thaw(domain)


def _under_way(domain: Any) -> bool:
    return bool(domain.isActive()) and domain.jobInfo()[0] != libvirt.VIR_DOMAIN_JOB_NONE
