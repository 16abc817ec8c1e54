"""Stores snapshots inside a guest's qcow2 files, so that taking or restoring one changes only metadata.

A replaced disk is kept under another name while it has snapshots, and becomes the disk again if one is restored.
libvirt takes an internal snapshot of a running guest only together with its memory, so QEMU is called directly.
"""

from __future__ import annotations

import json
import os
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

from nova0.host.disk import copies, file_server, overlay, ownership
from nova0.host.disk.copies import QemuImg
from nova0.host.disk.ownership import Owner
from nova0.host.virt.driver import KEPT_DISKS, disk_name, kept_name
from nova0.host.virt.libvirt.domain.backup import OnDomain
from nova0.host.virt.libvirt.library import execute_qmp
from nova0.host.virt.snapshots import DiskSnapshots
from nova0.objects.errors import DriverError
from nova0.objects.instance import Instance
from nova0.system import atomic_file, free_space


class InternalSnapshots(DiskSnapshots):
    def __init__(self, instance: Instance, directories: list[Path], owner: Owner, on_domain: OnDomain) -> None:
        super().__init__(instance, directories)
        self._owner, self._on_domain = owner, on_domain

    def names(self) -> set[str]:
        return {name for file in self._files() for name in _names_in(file)}

    def create(self, disks: dict[str, Path]) -> None:
        if not (nodes := self._open_nodes()):
            for name, disk in disks.items():
                self._edit(disk, "-c", name)
            return
        if missing := [disk.name for disk in disks.values() if disk.name not in nodes]:
            raise DriverError(f"{missing[0]} is not attached to the running guest: stop the server first")
        actions = [
            {"type": "blockdev-snapshot-internal-sync", "data": {"device": nodes[disk.name], "name": name}}
            for name, disk in disks.items()
        ]
        self._execute("transaction", actions=actions)

    def restore(self, name: str, disk: Path, size_gb: int) -> None:
        file = self._file_with(name)
        if file.parent != disk.parent:  # A disk on shared storage must not depend on this host's image cache.
            copy = disk.with_suffix(".new")
            self._owner.file(copy)
            self.export(name, copy, lambda: None)
            file = copy
        else:
            self._owner.file(file)
            with QemuImg(self._owner) as qemu_img:  # The next backup must read the whole disk.
                copies.remove_bitmaps(qemu_img, file)
            self._edit(file, "-a", name)
        copies.extend(file, size_gb, self._owner)
        if file != disk:
            self.preserve(disk)
            file_server.slow_call(atomic_file.move, file, disk)

    def restore_needs(self, name: str, disk: Path, size_gb: int) -> list[free_space.Need]:
        return [] if self._file_with(name).parent == disk.parent else [(disk, self.copy_bytes(name))]

    def copy_bytes(self, name: str) -> int:
        self._owner.file(file := self._file_with(name))
        with QemuImg(self._owner) as qemu_img:
            return qemu_img.measure(_source(qemu_img, file, name))

    def delete(self, name: str) -> None:
        for file in self._files():
            if name not in (names := _names_in(file)):
                continue
            if file.match(KEPT_DISKS) and names == {name}:
                file_server.slow_call(Path.unlink, file)
            elif node := self._open_nodes().get(file.name):
                self._execute("blockdev-snapshot-delete-internal-sync", device=node, name=name)
            else:
                self._edit(file, "-d", name)

    def export(self, name: str, target: Path, check: Callable[[], None]) -> None:
        """Copy a snapshot. A running guest changes neither its clusters nor its tables."""
        self._owner.file(file := self._file_with(name))
        with QemuImg(self._owner) as qemu_img:
            qemu_img.copy_to_file(_source(qemu_img, file, name), "qcow2", target, check)

    def receive(self, name: str, copy: Path, directory: Path) -> None:
        if name not in _names_in(copy):
            self._edit(copy, "-c", name)
        file_server.slow_call(partial(atomic_file.move, copy), directory / kept_name())

    def preserve(self, disk: Path) -> None:
        if file_server.exists(disk) and _has_snapshots(disk):
            file_server.call(os.link, disk, disk.with_name(kept_name()), follow_symlinks=False)
            file_server.slow_call(atomic_file.sync_folder, disk.parent)

    def _files(self) -> list[Path]:
        """Return each disk file once. A file with several names is listed under the one that the guest uses."""
        current = {disk_name(id) for id in self.instance.local_disks(self.instance.disk).values()}
        paths = [path for one in self.directories for path in file_server.call(_disks_in, one)]
        paths.sort(key=lambda path: path.name in current)
        return list({(path.parent, file_server.call(os.lstat, path).st_ino): path for path in paths}.values())

    def _file_with(self, name: str) -> Path:
        for file in self._files():
            if name in _names_in(file):
                return file
        raise DriverError(f"no disk of the server contains the snapshot {name}")

    def _edit(self, file: Path, option: str, name: str) -> None:
        self._owner.file(file)
        with QemuImg(self._owner) as qemu_img:
            qemu_img.run(["snapshot", option, name, f"json:{json.dumps(qemu_img.chain(file))}"])

    def _open_nodes(self) -> dict[str, str]:
        """Return QEMU's block nodes by file name, or nothing if the guest is off."""
        if not self._on_domain(lambda domain: domain.isActive()):
            return {}
        nodes = self._execute("query-named-block-nodes", flat=True)
        # QEMU reports a JSON description instead of the path if libvirt has specified the backing chain.
        files = {one["node-name"]: Path(one["file"]).name for one in nodes if one["drv"] == "file"}
        return {name: node.removesuffix("-storage") + "-format" for node, name in files.items()}

    def _execute(self, command: str, **arguments: Any) -> Any:
        return self._on_domain(lambda domain: execute_qmp(domain, command, arguments))


def _source(qemu_img: QemuImg, file: Path, name: str) -> list[str]:
    return ["-U", "-l", f"snapshot.name={name}", f"json:{json.dumps(qemu_img.chain(file))}"]


def _disks_in(directory: Path) -> list[Path]:
    return list(directory.glob("*.qcow2"))


def _has_snapshots(file: Path) -> bool:
    return any(ownership.read_at(file, 60, 4))  # This field of the header is their number.


def _names_in(file: Path) -> set[str]:
    return {one["name"] for one in overlay.info(file, "qcow2").get("snapshots", ())} if _has_snapshots(file) else set()
