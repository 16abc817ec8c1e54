"""Copies and snapshots the disks of a running guest in the QEMU that serves them, as libvirt cannot for Xen."""

from __future__ import annotations

import time
import xml.etree.ElementTree as ET
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import gevent

from nova0.host.disk import copies
from nova0.host.disk.ownership import Owner
from nova0.host.virt.libvirt.domain.backup import OnDomain
from nova0.host.virt.libvirt.domain.snapshots import InternalSnapshots
from nova0.host.volumes import backup_job
from nova0.host.volumes.storage_daemon import PROGRAM, StorageDaemon
from nova0.objects.backup import Bitmaps
from nova0.objects.errors import DriverError, VolumeError

TIMEOUT_S = 300.0  # A snapshot first flushes the disk.
OPEN_TIMEOUT_S, POLL_INTERVAL_S = 30.0, 0.5


class XenSnapshots(InternalSnapshots):
    def _open_nodes(self) -> dict[str, str]:
        return _nodes(self._on_domain) if self._on_domain(lambda domain: domain.isActive()) else {}

    def _execute(self, command: str, **arguments: Any) -> Any:
        with _errors():
            return _execute(self._on_domain, command, arguments)


def wait_for_disks(on_domain: OnDomain) -> None:
    """Raise DriverError unless QEMU opens all disks of a running guest. libvirt does not notice when that fails."""
    deadline = time.monotonic() + OPEN_TIMEOUT_S
    while text := on_domain(lambda domain: domain.isActive() and domain.XMLDesc()):
        sources = ET.fromstring(text).iterfind("devices/disk/source")  # noqa: S314  libvirt's own answer
        if not (missing := {Path(one.attrib["file"]).name for one in sources} - _nodes(on_domain).keys()):
            return
        if time.monotonic() > deadline:
            raise DriverError(f"Xen could not open the disk {min(missing)}: see /var/log/xen/qemu-dm-*.log")
        gevent.sleep(POLL_INTERVAL_S)


def copy(on_domain: OnDomain, disk: Path, target: Path, owner: Owner, check: Callable[[], None]) -> None:
    """Write the present contents of a disk into `target` while the guest runs on. Call `abort` after an error."""
    execute = partial(_execute, on_domain)
    if (node := _nodes(on_domain).get(disk.name)) is None:
        raise DriverError(f"{disk.name} is not attached to the running guest: stop the server first")
    copies.make_empty(target, copies.header_size(disk), owner)
    with _errors():
        backup_job.cancel(execute)
        backup_job.begin(execute, node, target, owner, Bitmaps(), incremental=False)
        backup_job.finish(execute, check)


def abort(on_domain: OnDomain) -> None:
    """Cancel a copy if one is running."""
    if on_domain(lambda domain: domain.isActive()):
        with _errors():
            backup_job.cancel(partial(_execute, on_domain))


def _nodes(on_domain: OnDomain) -> dict[str, str]:
    """Return the names of QEMU's format nodes by file name."""
    with _errors():
        nodes = _execute(on_domain, "query-named-block-nodes", {"flat": True})
    return {Path(one["file"]).name: one["node-name"] for one in nodes if one["drv"] != "file"}


def _execute(on_domain: OnDomain, command: str, arguments: dict[str, Any]) -> Any:
    monitor = Path(f"/run/xen/qmp-libxl-{on_domain(lambda domain: domain.ID())}")
    return StorageDaemon(monitor).execute(command, arguments, TIMEOUT_S)


@contextmanager
def _errors() -> Iterator[None]:
    try:
        yield
    except (VolumeError, OSError) as error:
        raise DriverError(f"the guest's disk back end failed: {str(error).replace(PROGRAM, 'QEMU')}") from error
