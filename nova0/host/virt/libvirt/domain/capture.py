"""Copies a guest's local disks for a backup, with dirty bitmaps that are stored in the qcow2 files.

libvirt calls a bitmap a checkpoint. Its metadata is defined only for the duration of a call, so that it never
restricts a migration or outlives a replaced disk.
"""

from __future__ import annotations

import xml.etree.ElementTree as ET
from collections.abc import Callable
from contextlib import suppress
from itertools import product
from pathlib import Path
from typing import Any

from nova0.host.disk import copies, overlay
from nova0.host.disk.ownership import Owner
from nova0.host.virt.libvirt.domain import backup
from nova0.host.virt.libvirt.library import execute_qmp, libvirt
from nova0.host.volumes import backup_job
from nova0.host.volumes.storage_daemon import ANSWER_S, StorageDaemon
from nova0.objects.backup import Bitmaps
from nova0.objects.errors import DriverError, InstanceNotFound

Callback = Callable[[], None]


def copy(
    on_domain: backup.OnDomain,
    targets: dict[Path, Path],
    bitmaps: Bitmaps,
    owner: Owner,
    started: Callback,
    check: Callback,
) -> bool:
    """Implement Driver.capture_disks."""
    for disk, target in targets.items():
        copies.make_empty(target, copies.header_size(disk), owner)
    if not on_domain(lambda domain: domain.isActive()):
        started()
        return _copy_stopped(targets, bitmaps, owner, check)
    if stored := sorted(filter(bitmaps.supersedes, _stored_bitmaps(list(targets)))):
        on_domain(lambda domain: drop_bitmaps(domain, list(targets), stored))
    incremental: bool = on_domain(lambda domain: _begin(domain, targets, bitmaps))
    try:
        started()
        backup.wait_for_success(on_domain, check)
    except BaseException:
        with suppress(DriverError, InstanceNotFound):  # The job or the guest has already ended.
            on_domain(lambda domain: domain.abortJob())
            backup.wait_for_end(on_domain, lambda: None)
        raise
    return incremental


def drop_bitmaps(domain: Any, disks: list[Path], names: list[str]) -> None:
    """Delete bitmaps of a running guest. For a stopped guest, the copy deletes them."""
    if not domain.isActive():
        return
    _forget_checkpoints(domain)
    for name, device in product(names, _devices(domain, disks).values()):
        text = _checkpoint(name, [device])
        with suppress(libvirt.libvirtError):  # The bitmap does not exist if the disk was replaced.
            domain.checkpointCreateXML(text, libvirt.VIR_DOMAIN_CHECKPOINT_CREATE_REDEFINE).delete()
        _forget_checkpoints(domain)


def _stored_bitmaps(disks: list[Path]) -> set[str]:
    """Return the bitmaps in the files' headers. On shared storage, they include those that other hosts created."""
    names: set[str] = set()
    for disk in disks:
        with suppress(DriverError):  # The file changes while it is read.
            names.update(
                one["name"] for one in overlay.info(disk, "qcow2")["format-specific"]["data"].get("bitmaps", [])
            )
    return names


def _begin(domain: Any, targets: dict[Path, Path], bitmaps: Bitmaps) -> bool:
    devices = _devices(domain, list(targets))
    names, job = list(devices.values()), ET.Element("domainbackup", mode="push")
    listed = ET.SubElement(job, "disks")
    for disk, target in targets.items():
        element = ET.SubElement(listed, "disk", name=devices[disk], type="file")
        ET.SubElement(element, "target", file=str(target))
        ET.SubElement(element, "driver", type="qcow2")
    try:
        if incremental := bool(bitmaps.since) and _redefine(domain, _checkpoint(bitmaps.since, names)):
            ET.SubElement(job, "incremental").text = bitmaps.since
        if bitmaps.new:
            _add_bitmaps(domain, names, bitmaps.new)
        domain.backupBegin(ET.tostring(job, "unicode"), None, libvirt.VIR_DOMAIN_BACKUP_BEGIN_REUSE_EXTERNAL)
    finally:
        with suppress(libvirt.libvirtError):  # The next backup tries again.
            _forget_checkpoints(domain)
    return incremental


def _add_bitmaps(domain: Any, devices: list[str], name: str) -> None:
    """Start a bitmap through QMP, because libvirt cannot set its granularity.

    It starts a moment before the copy, so the next backup at most copies a few unchanged blocks.
    """
    definition = ET.fromstring(domain.XMLDesc())  # noqa: S314 - libvirt wrote it
    paths = (f"devices/disk/target[@dev='{device}']/../source" for device in devices)
    indexes = [source.attrib["index"] for path in paths for source in definition.iterfind(path)]
    actions = [backup_job.new_bitmap(f"libvirt-{index}-format", name) for index in indexes]
    execute_qmp(domain, "transaction", {"actions": actions})


def _redefine(domain: Any, text: str) -> bool:
    """Define the checkpoint of existing bitmaps. Return False if one of them is missing or inconsistent."""
    flags = libvirt.VIR_DOMAIN_CHECKPOINT_CREATE_REDEFINE | libvirt.VIR_DOMAIN_CHECKPOINT_CREATE_REDEFINE_VALIDATE
    try:
        domain.checkpointCreateXML(text, flags)
    except libvirt.libvirtError as error:
        if error.get_error_code() != libvirt.VIR_ERR_CHECKPOINT_INCONSISTENT:
            raise
        return False
    return True


def _checkpoint(name: str, devices: list[str]) -> str:
    checkpoint = ET.Element("domaincheckpoint")
    ET.SubElement(checkpoint, "name").text = name
    ET.SubElement(checkpoint, "creationTime").text = "0"
    disks = ET.SubElement(checkpoint, "disks")
    for device in devices:
        ET.SubElement(disks, "disk", name=device, checkpoint="bitmap", bitmap=name)
    return ET.tostring(checkpoint, "unicode")


def _forget_checkpoints(domain: Any) -> None:
    for checkpoint in domain.listAllCheckpoints():
        if checkpoint.getName().startswith("nova0-"):
            checkpoint.delete(libvirt.VIR_DOMAIN_CHECKPOINT_DELETE_METADATA_ONLY)


def _devices(domain: Any, disks: list[Path]) -> dict[Path, str]:
    """Return libvirt's device name for each of these files."""
    found = {}
    for disk in ET.fromstring(domain.XMLDesc()).iterfind("devices/disk"):  # noqa: S314 - libvirt wrote it
        source, target = disk.find("source"), disk.find("target")
        if source is not None and target is not None:
            found[Path(source.get("file", "")).name] = target.attrib["dev"]
    if missing := [disk.name for disk in disks if disk.name not in found]:
        raise DriverError(f"{missing[0]} is not attached to the running guest: unrescue or stop the server first")
    return {disk: found[disk.name] for disk in disks}


def _copy_stopped(targets: dict[Path, Path], bitmaps: Bitmaps, owner: Owner, check: Callback) -> bool:
    daemon = StorageDaemon(next(iter(targets.values())).with_suffix(".qmp"))
    nodes = {f"disk{number}": disk for number, disk in enumerate(targets)}
    with copies.QemuImg(owner) as files:
        for disk in targets:
            owner.file(disk)
        commands = [("blockdev-add", files.chain(disk) | {"node-name": node}) for node, disk in nodes.items()]
        daemon.start(owner, [], files.descriptors, commands)
    try:
        incremental = all(backup_job.can_continue(daemon.execute, node, bitmaps) for node in nodes)
        for node, disk in nodes.items():
            backup_job.begin(daemon.execute, node, targets[disk], owner, bitmaps, incremental)
            backup_job.finish(daemon.execute, check)
    finally:
        daemon.stop(graceful_s=ANSWER_S)  # QEMU writes the bitmaps when it closes the files.
    return incremental
