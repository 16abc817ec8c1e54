"""Runs each server as an unprivileged LXC container, whose root disk is an ext4 file of the flavor's size."""

from __future__ import annotations

import dataclasses
import json
import logging
import os
import re
import shutil
import socket
import tempfile
import time
from collections.abc import Callable, Iterable
from contextlib import AbstractContextManager, suppress
from functools import partial
from itertools import count
from pathlib import Path
from typing import ClassVar

import gevent
import msgspec
from msgspec.structs import replace

from nova0.disk_image import layout
from nova0.drivers.findings import Finding, Look
from nova0.host.shares import devices, sources, usb
from nova0.host.virt import qemu_watchdog
from nova0.host.virt.driver import Found, GuestDisks, disk_name
from nova0.host.virt.lxc import (
    application,
    config,
    counters,
    directory_mounts,
    disk_copies,
    disk_faults,
    disk_server,
    exits,
    helper,
    images,
    out_of_memory,
    root_disk,
    start_scripts,
    watchdog,
)
from nova0.host.virt.lxc import disks as files
from nova0.host.virt.lxc.control import START_SCRIPT, ContainerControl
from nova0.host.virt.lxc.health import HealthChecks
from nova0.host.virt.lxc.host_shares import HostShares
from nova0.host.virt.lxc.sessions import ContainerConsoles
from nova0.host.virt.lxc.setup import Setup
from nova0.host.virt.lxc.snapshots import ContainerSnapshots
from nova0.host.virt.lxc.volumes import ContainerVolumes, flush_running, mount_of
from nova0.host.virt.supervised import machine, monitor
from nova0.host.virt.supervised.driver import PAUSED, Guest
from nova0.objects import mount_path, oci
from nova0.objects.backup import Bitmaps
from nova0.objects.capabilities import CONTAINER, MOUNT, VETH, Capabilities, Operation
from nova0.objects.diagnostics import GuestCounters
from nova0.objects.errors import DriverError, ImageUnusable, NoSpace
from nova0.objects.host import Exits, HostState, Trouble
from nova0.objects.image import ImageRef
from nova0.objects.instance import Instance
from nova0.objects.network.topology import Port
from nova0.objects.share import USB
from nova0.objects.states import PowerState
from nova0.system import atomic_file, programs
from nova0.system.threads import offload

LOG = logging.getLogger(__name__)
STOP_MARGIN_S = 1.0  # By default, the second shutdown request kills an application. It follows after about 10 s.
OOM_CAUSE_S, OOM_ISSUE_S = 30.0, 3600.0  # For this long, an out-of-memory kill explains a stop and is a health issue.
FREEZE_POLLS, FREEZE_POLL_INTERVAL_S = 200, 0.005


def _lxc_version() -> str:
    found = re.match(r"\d+(\.\d+)*", machine.run("lxc-start", "--version"))
    return found[0] if found else "0"


class LxcDriver(ContainerControl):
    name: ClassVar[str] = "lxc"
    formats: ClassVar[tuple[str, ...]] = (layout.ROOT_TAR,)
    export_format: ClassVar[str] = layout.ROOT_TAR
    capabilities: ClassVar[Capabilities] = Capabilities(
        vm_mode=CONTAINER,
        port_kind=VETH,
        volume_kind=MOUNT,
        operations=(
            Operation.PAUSE,
            Operation.REBUILD,
            Operation.SNAPSHOT,
            Operation.SERVER_SNAPSHOTS,
            Operation.BACKUP,
            Operation.HOST_DIRECTORIES,
            Operation.HOST_FILES,
            Operation.SHARED_VOLUMES,
            Operation.USB_PASSTHROUGH,
            Operation.HOST_DEVICES,
            Operation.NESTING,
            Operation.OCI_IMAGES,
            Operation.OCI_OPTIONS,
            Operation.CONTAINER_FILES,
            Operation.CONTAINER_ROOT_VOLUMES,
            Operation.SHELVE,
            Operation.RESIZE,
            Operation.COLD_MIGRATION,
            Operation.EVACUATE,
            Operation.ATTACH_INTERFACE,
            Operation.CONSOLE_LOG,
            Operation.SERIAL_CONSOLE,
        ),
    )
    packages: ClassVar[dict[str, str]] = {
        "lxc-start": "lxc",
        "lxc-info": "lxc",
        "mke2fs": "e2fsprogs",
        "mount": "mount",
        "setpriv": "util-linux",
    }
    first_id: ClassVar[int] = 0x7000_0000  # Neither systemd nor useradd allocates IDs this high.
    ids_per_guest: ClassVar[int] = config.IDS
    _version, _restricts_nesting = "0", True

    def __init__(self, host: str, cluster_id: str, state_dir: Path, **addresses: str) -> None:
        super().__init__(host, cluster_id, state_dir, **addresses)
        self._images = images.ImageCache(self.directory / "_images")
        self._stop_requests: dict[str, float] = {}
        self._copies = disk_copies.DiskCopies(self)
        self._shares = HostShares(self._guests)
        self._health = HealthChecks(self)

    def check(self) -> None:
        super().check()
        if missing := config.missing_controllers():
            raise DriverError(
                f"{self.host}: containers need the cgroup controllers {', '.join(missing)}: enable them in the kernel, "
                f"and mount them in {config.CGROUPS}"
            )
        if not (config.CGROUPS / "cgroup.controllers").exists() and int(_lxc_version().partition(".")[0]) >= 7:
            raise DriverError(
                f"{self.host}: LXC 7 and later need cgroup v2, but this machine uses cgroup v1: boot with the kernel "
                "option systemd.unified_cgroup_hierarchy=1, or install LXC 6"
            )
        if not Path("/dev/loop-control").exists():
            raise DriverError(f"{self.host}: the disks of containers need loop devices: run modprobe loop")
        if config.has_apparmor() and Look(self.state_dir).program("apparmor_parser") is None:
            raise DriverError(f"{self.host}: AppArmor is enabled, so LXC needs apparmor_parser: install apparmor")
        if not config.SECCOMP_PROFILE.exists():
            raise DriverError(f"{self.host}: {config.SECCOMP_PROFILE} is missing: install LXC's common configuration")
        with tempfile.TemporaryDirectory() as directory:
            Path(directory, "sample").mkdir()
            atomic_file.write(Path(directory, "sample/config"), config.confinement(), sync=False)
            try:
                machine.run("lxc-info", "--lxcpath", directory, "--name", "sample", "--config", "lxc.seccomp.profile")
            except DriverError as error:
                raise DriverError(
                    f"{self.host}: LXC rejects the confinement of containers ({error.message}): install an LXC that "
                    f"was built with seccomp{' and AppArmor' if config.has_apparmor() else ''}"
                ) from None
            finally:
                shutil.rmtree(f"/run/lxc/lock{directory}", ignore_errors=True)  # LXC never removes its lock files.

    def diagnose(self, look: Look) -> list[Finding]:
        with suppress(PermissionError):  # Only root can see the containers.
            return disk_faults.findings(self.directory) + super().diagnose(look)
        return super().diagnose(look)

    def open(self) -> list[str]:
        notes = super().open()
        with self.step("recording the default of restrict_nesting"):
            self._restricts_nesting = config.restricts_nesting(self.directory)
        with self.step("reading the version of LXC"):
            self._version = _lxc_version()
        for guest in self._guests.values():
            self.disk_faults.adopt(guest)
            with suppress(OSError):
                disk_copies.remove_scratch_files(guest)
        if not disk_copies.can_trace():
            notes.append("the kernel has no tracefs, so a backup or snapshot pauses a container for its whole copy")
        if not os.path.exists(disk_server.FUSE):
            notes.append(f"{disk_server.FUSE} is missing, so containers lose writes on a full disk: run modprobe fuse")
        return notes

    def close(self) -> None:
        super().close()
        self.disk_faults.close()
        self.start_holds.close()
        self._shares.close()
        self._health.close()

    def find(self, uuid: str) -> Found | None:
        """Show a container as paused while its disks wait. The driver resumes it, so `disk_error` is not set."""
        found, reason = super().find(uuid), self.disk_faults.reason(uuid)
        if found and reason and found.power_state != PowerState.SHUTDOWN:
            no_space = self.disk_faults.is_host_full(uuid)
            return dataclasses.replace(
                found, power_state=PowerState.PAUSED, reason=reason, no_space=no_space, waits_for_disk=True
            )
        return found

    def exits(self, guest: Guest) -> Exits:
        found = self._exits(guest)
        if not guest.monitor:
            return replace(found, killed_after_s=exits.killed_after_s(guest))
        return found if found.failure else replace(found, health=self._health.of(guest))

    def _exits(self, guest: Guest) -> Exits:
        own, of_script = exits.read(guest, start_scripts.has_program(guest)), super().exits(guest)
        if own and (own.failure or not of_script.failure):
            return own
        return replace(of_script, restarts=own.restarts) if own else of_script

    def host_state(self) -> HostState:
        return machine.state(self.host, self.state_dir, "LXC", self._version, CONTAINER)

    def build(self, guest: Guest, instance: Instance, disks: GuestDisks) -> list[str]:
        disk, owner, size_gb = guest.disk(disk_name(instance.disk)), self.first_id_of(guest), instance.flavor.root_gb
        setup = Setup(first_id=owner, shares=list(instance.shares), disk=disk.name)
        setup.volumes = {one.attachment_id: mount_of(one, disks.volumes[one.attachment_id]) for one in instance.volumes}
        earlier = (old := Setup.of(guest)).volumes
        for one in instance.volumes:  # With release 0.3.0, a change of the server's metadata could erase a path.
            if not one.path and one.attachment_id in earlier:
                setup.volumes[one.attachment_id] = replace(
                    setup.volumes[one.attachment_id], path=earlier[one.attachment_id].path
                )
        nests = config.nests(instance)  # Docker cannot store its own overlays on an overlay.
        if instance.root_volume:
            setup.root_volume = next((one.attachment_id for one in instance.volumes if one.boot_index == 0), "")
            if not setup.root_volume:
                raise DriverError("the root volume is not attached: see `nova0 volume list`")
        elif not disk.exists():
            archive, is_received = self.source_of_root(instance, disks)
            if instance.image and not is_received:
                shares = not nests and (self._restricts_nesting or oci.is_oci(instance.image_properties))
                notes = self._images.create_disk(instance.image, archive, disk, size_gb, owner, may_overlay=shares)
            else:
                notes = files.unpack(archive, disk, size_gb, owner)
            if is_received:
                offload(archive.unlink)
            _log_warnings(guest, (f"in the image, {note}" for note in notes))
        elif nests and files.image_of(disk):
            files.repack(disk, disk, size_gb, owner)
            files.release_images(guest.directory)
        (guest.directory / out_of_memory.REMEDY).unlink(missing_ok=True)
        text, arguments = config.text(instance, owner), []
        if oci.is_oci(instance.image_properties):
            try:
                process = oci.process(instance.image_properties, instance.user_data)
            except ValueError as error:
                raise DriverError(str(error)) from None
            # A root volume is connected for this check only if the server's own settings name the user.
            user = oci.settings_of(instance.user_data).user if setup.root_volume else process.user
            if old.disk == disk.name and user not in ("", old.user):  # `set` can still go back at this point.
                application.find_user(user, partial(files.read, disk, owner, is_volume=bool(old.root_volume)))
            text += application.configure(instance, process, setup, guest.directory)
            arguments = [process.restart, *process.command]
        setup.save(guest)
        if self._restricts_nesting:
            text += offload(config.restrict_nesting, instance, guest.directory)
        offload(atomic_file.write, guest.directory / "config", text)
        self._write_ports(guest, map(_port_line, instance.ports))
        return [*files.PRIVATE_MOUNTS, START_SCRIPT, disk.name, helper.LXC_PATH, *arguments]

    def start(self, uuid: str) -> None:
        guest = self.guest(uuid)
        if guest.monitor:
            return
        with self.step(f"starting guest {uuid}"):
            started = guest.directory / helper.STARTED
            self.start_holds.release(guest, PAUSED)  # A pause may have begun just as the container stopped.
            setup = self.prepare_mounts(guest)
            devices.update(uuid, sources.device_numbers(setup.shares))
            if setup.is_application:
                disk, is_volume = guest.directory / setup.disk, bool(setup.root_volume)
                text = application.resolve_user(setup, partial(files.read, disk, setup.first_id, is_volume=is_volume))
                text += application.choose_directory(setup)
                atomic_file.write(guest.directory / application.USER_CONFIG, text, sync=False)
                if setup != Setup.of(guest):
                    setup.save(guest)
            if (command := start_scripts.current_command(guest)) != guest.definition.command:
                self._save(guest, command=command)
            # A new start also forgets the exits and the backoff of a crash loop.
            for name in (
                helper.STARTED,
                directory_mounts.GUARD_LOCK,
                exits.RECORD,
                exits.LXC_LOG,
                exits.KILLED,
                "delay",
            ):
                (guest.directory / name).unlink(missing_ok=True)
        try:
            super().start(uuid)
        except DriverError:
            if not (setup.is_application and started.exists()):  # An application may finish at once.
                raise
        mounts = [(f"share {one.name}", one.path) for one in setup.shares]
        mounts += [("a volume", one.path) for one in setup.volumes.values()]
        _log_warnings(guest, [*mount_path.warnings(mounts), *self._shares.warnings(guest, setup)])

    def prepare_mounts(self, guest: Guest) -> Setup:
        """Check the shares of a container that is off, and write the scripts that mount its files."""
        setup = Setup.of(guest)
        sources.check(setup.shares, self.host, self.state_dir)
        self._shares.choose_mounts(guest, setup)
        setup.save(guest)
        start_scripts.write(guest, setup, self.first_id_of(guest))
        return setup

    def share_warnings(self, uuid: str) -> list[str]:
        setup = Setup.of(guest := self.guest(uuid))
        if not guest.monitor:  # Only a start searches the files.
            self._shares.choose_mounts(guest, setup, scans=False)
        return self._shares.warnings(guest, setup)

    def prepare_image(self, image: ImageRef, file: Path) -> None:
        if image.disk_format == layout.ROOT_TAR and (
            images.has_layers(image) or (images.may_share(image) and self._restricts_nesting)
        ):
            with suppress(DriverError, ImageUnusable, NoSpace, OSError):  # `build` tries again, and reports the error.
                self._images.prepare(image, file)

    def create_root_volume(self, image: ImageRef, archive: Path, target: Path, size_gb: int) -> None:
        with self.step(f"converting image {image.name} for a volume"):
            for note in self._images.create_volume_disk(image, archive, target, size_gb):
                LOG.warning("%s: in image %s, %s", self.host, image.id, note)

    def keep_watchdog(self, lease: Path) -> None:
        command = [*programs.python_module(watchdog.__name__), str(lease.absolute()), str(self.directory)]
        qemu_watchdog.keep_running(lease, watchdog.NAME, command)

    def drop_disk(self, uuid: str, disk: str) -> None:
        super().drop_disk(uuid, disk)
        if guest := self._guests.get(uuid):
            files.release_images(guest.directory)

    def start_timeout_s(self, guest: Guest) -> float:
        """Allow for the file system check of large volumes, and for the repair of the root disk."""
        is_checked = Setup.of(guest).volumes or root_disk.has_errors(str(start_scripts.root_disk_of(guest)))
        return files.TIMEOUT_S if is_checked else super().start_timeout_s(guest)

    def copy_disk(self, guest: Guest, disk: Path, target: Path) -> None:
        files.pack(disk, target, self.first_id_of(guest))

    def prepare_copy(
        self, instance: Instance, disks: list[Path], check: Callable[[], None]
    ) -> AbstractContextManager[None]:
        guest, [disk] = self.guest(instance.uuid), disks
        return self._copies.prepared(guest, guest.disk(disk.name), check)

    def export_disk(self, instance: Instance, disk: Path, target: Path, check: Callable[[], None]) -> None:
        """Archive a copy of a running container's disk. Without space for both, archive the disk during a pause."""
        guest = self.guest(instance.uuid)
        if guest.monitor and not guest.is_paused:
            with (
                suppress(NoSpace),
                self.step(f"copying the disk of guest {guest.uuid}"),
                self._copies.copy(guest, guest.disk(disk.name), check) as copy,
            ):
                if shutil.disk_usage(target.parent).free > copy.stat().st_blocks * 512 + disk_copies.MIN_FREE_BYTES:
                    self.copy_with_checks(guest, copy, target, check)
                    return
            LOG.warning("guest %s is paused while it is archived, because the host has no space for a copy", guest.uuid)
        super().export_disk(instance, disk, target, check)

    def copy_bytes(self, instance: Instance, disk: Path) -> int:
        return files.archive_bytes(self.guest(instance.uuid).disk(disk.name))

    def capture_disks(
        self,
        instance: Instance,
        targets: dict[Path, Path],
        bitmaps: Bitmaps,
        started: Callable[[], None],
        check: Callable[[], None],
    ) -> bool:
        """Archive a copy of the disk, so that the container runs while tar reads the files."""
        guest, [(disk, target)] = self.guest(instance.uuid), targets.items()
        with (
            self.step(f"backing up guest {guest.uuid}"),
            self._copies.copy(guest, guest.disk(disk.name), check) as copy,
        ):
            started()
            self.copy_with_checks(guest, copy, target, check)
        return False

    def snapshots(self, instance: Instance, directories: list[Path]) -> ContainerSnapshots:
        return ContainerSnapshots(instance, directories, self, self._copies)

    def volumes(self) -> ContainerVolumes:
        return ContainerVolumes(self)

    def consoles(self) -> ContainerConsoles:
        return ContainerConsoles(self, super().consoles(), self.prepare_mounts)

    def counters(self) -> dict[str, GuestCounters]:
        return offload(counters.of_all, [guest for guest in self._guests.values() if guest.monitor])

    def mend(self, uuid: str, taps: list[str]) -> list[str]:
        """Give the container the devices that were plugged in again. New USB nodes still belong to root."""
        guest = self.guest(uuid)
        with self.step(f"attaching devices to guest {uuid}"):
            if devices.update(uuid, sources.device_numbers(Setup.of(guest).shares)):
                try:
                    self.if_running(guest, partial(self.run_helper, guest, "devices", timeout_s=machine.TIMEOUT_S))
                except DriverError:
                    devices.update(uuid, {})  # The next check tries again.
                    raise
            if any(not self._owns(guest, node) for node in _usb_nodes(guest)):
                self.if_running(guest, partial(self.run_helper, guest, "usb"))
        return []

    def _owns(self, guest: Guest, node: str) -> bool:
        return 0 <= os.stat(node).st_uid - self.running_id_of(guest) < config.IDS

    def tend(self) -> None:
        self.disk_faults.check(list(self._guests.values()))
        self._shares.check()
        self._health.check(list(self._guests.values()))
        self._images.clean()
        for guest in [one for one in self._guests.values() if one.monitor]:
            with suppress(OSError, LookupError, ValueError):  # The container is starting or stopping.
                out_of_memory.check(guest.directory, counters.memory_cgroup_of(guest))

    def troubles(self) -> list[Trouble]:
        since = time.time() - OOM_ISSUE_S
        return [*super().troubles(), *self.disk_faults.troubles(), *self._shares.troubles()] + [
            Trouble(
                what=f"container {uuid} ran {out_of_memory.WHAT}",
                remedy=remedy,
                server=uuid,
                key="out of memory",
                title=f"Server {uuid} ran out of memory",
            )
            for uuid, guest in self._guests.items()
            if (remedy := out_of_memory.remedy_if_recent(guest.directory, since))
        ]

    def sweep(self) -> list[str]:
        offload(shutil.rmtree, self._images.directory, ignore_errors=True)
        (self.directory / config.NESTING_DEFAULT).unlink(missing_ok=True)
        return super().sweep()

    def grow_disk(self, copy: Path, size_gb: int) -> None:
        """Check a received archive. `build` unpacks it into a disk of the new size."""
        with open(copy, "rb") as file:
            if layout.packed(file.read(layout.HEAD_BYTES)) != "tar":
                raise ImageUnusable(f"{self.host}: importing a disk: the copy is not a tar archive")

    def unpack_root(self, instance: Instance, archive: Iterable[bytes], size: int) -> bool:
        with self.step(f"restoring the disk of guest {instance.uuid}"):
            guest = self._guests.get(instance.uuid) or self._add(instance)
            if not (disk := guest.disk(disk_name(instance.disk))).exists():
                files.unpack_stream(archive, size, disk, instance.flavor.root_gb, self.first_id_of(guest))
        return True

    def has_started(self, guest: Guest) -> bool:
        if Setup.of(guest).is_application:
            return (guest.directory / helper.STARTED).exists()
        with suppress(DriverError):  # LXC does not know the container until lxc-start listens for commands.
            return self._lxc("info", guest, "--state", "--no-humanize").strip() == "RUNNING"
        return False

    def stop_timeout_s(self, guest: Guest) -> int | None:
        return Setup.of(guest).stop_timeout_s

    def request_shutdown(self, guest: Guest) -> None:
        waited_s = time.monotonic() - self._stop_requests.setdefault(guest.uuid, time.monotonic())
        # The kernel discards the signal if the first process has no handler for it.
        self._lxc("stop", guest, "--kill" if _is_overdue(Setup.of(guest), waited_s) else "--nowait")

    def kill(self, guest: Guest) -> None:
        self.disk_faults.abandon(guest)
        self.disk_faults.abandon_if_stalled(guest)
        self._lxc("stop", guest, "--kill")

    def set_paused(self, guest: Guest, is_paused: bool) -> None:
        self.disk_faults.notice(guest)
        if is_paused and (reason := self.disk_faults.reason(guest.uuid)):
            if guest.is_being_copied or not guest.is_paused:  # A copy needs a flush, which would wait.
                raise DriverError(f"the container is {reason}")
            return  # It is already frozen, and the user's marker keeps it so.
        if is_paused:
            self.start_holds.take(guest, PAUSED)
            self.if_running(guest, partial(self._freeze, guest, True))
            return
        try:
            self._freeze(guest, False)
        except DriverError:
            if counters.init_age_s(guest) is not None:  # Otherwise, the pause has only held back the next start.
                raise
        finally:
            self.start_holds.release(guest, PAUSED)

    def _freeze(self, guest: Guest, is_paused: bool) -> None:
        with suppress(OSError, LookupError):  # The container is between two starts.
            if (freezer := counters.freezer_of(guest)).name == counters.FREEZER_V1:
                _set_freezer(freezer, "FROZEN" if is_paused else "THAWED")
            elif not is_paused:  # With cgroup v2, LXC thaws only a container that it has frozen itself.
                disk_faults.set_frozen(guest, False)
        self._lxc("freeze" if is_paused else "unfreeze", guest)
        if is_paused:
            flush_running(self, guest)

    def attach_interface(self, instance: Instance, port: Port) -> None:
        guest = self.guest(instance.uuid)
        with self.step(f"attaching an interface to guest {guest.uuid}"):
            if not any(line.startswith(f"{port.peer} ") for line in self._ports(guest)):
                self._write_ports(guest, [*self._ports(guest), _port_line(port)])
            setup = Setup.of(guest)
            if setup.is_application and setup.network.get(port.mac) != (wanted := application.addressing_of(port)):
                setup.network[port.mac] = wanted
                setup.save(guest)
            if _exists(port.peer) and not counters.awaits_start(guest):
                self.if_running(guest, partial(self._move_in, guest, port))

    def _move_in(self, guest: Guest, port: Port) -> None:
        if not _exists(port.peer):  # A start has just taken it.
            return
        pid = self.init_pid(guest)
        used = {one["ifname"] for one in json.loads(machine.run("nsenter", "-t", pid, "-n", "ip", "-j", "link"))}
        name = next(name for number in count() if (name := f"eth{number}") not in used)
        machine.run("ip", "link", "set", "dev", port.peer, "address", port.mac, "mtu", port.mtu)
        machine.run("ip", "link", "set", "dev", port.peer, "netns", pid, "name", name, "up")
        if Setup.of(guest).is_application:
            self.run_helper(guest, "network", port.mac)

    def detach_interface(self, uuid: str, port: Port) -> None:
        """Remove the port from the definition. The interface disappears when the host deletes its end of the pair."""
        guest = self.guest(uuid)
        with self.step(f"detaching an interface from guest {uuid}"):
            self._write_ports(guest, [line for line in self._ports(guest) if not line.startswith(f"{port.peer} ")])

    def _ports(self, guest: Guest) -> list[str]:
        return (guest.directory / counters.PORTS).read_text().splitlines()

    def _write_ports(self, guest: Guest, lines: Iterable[str]) -> None:
        offload(atomic_file.write, guest.directory / counters.PORTS, "".join(f"{line}\n" for line in lines))

    def stopped(self, guest: Guest) -> None:
        """Delete the veth pairs that the kernel would delete only later, and take back the shared devices."""
        with suppress(OSError):  # The end must not count as the container's own shutdown, or as its failure.
            guest.is_killed |= (guest.directory / monitor.STOPPING).read_bytes() == watchdog.FENCED
        self.disk_faults.abandon(guest)
        self.start_holds.release(guest, PAUSED)
        devices.update(guest.uuid, {})
        requested_at = self._stop_requests.pop(guest.uuid, None)
        was_requested = requested_at is not None or guest.is_killed
        if requested_at is not None:
            _note_kill(guest, time.monotonic() - requested_at)
        if not was_requested and (remedy := out_of_memory.remedy_if_recent(guest.directory, time.time() - OOM_CAUSE_S)):
            guest.reason = f"the container ran {out_of_memory.WHAT}: {remedy}"
        for peer, tap, *_ in map(str.split, self._ports(guest)):
            if not _exists(peer):
                with suppress(DriverError):
                    machine.run("ip", "link", "delete", "dev", tap)
        for node in _usb_nodes(guest):
            if self._owns(guest, node):
                os.chown(node, 0, -1)


def _is_overdue(setup: Setup, waited_s: float) -> bool:
    """Return whether an OCI container's stop timeout is about to end, or has ended."""
    return setup.is_application and waited_s > (setup.stop_timeout_s or oci.STOP_TIMEOUT_S) - STOP_MARGIN_S


def _note_kill(guest: Guest, waited_s: float) -> None:
    with suppress(OSError, msgspec.DecodeError):
        timeout_s = (setup := Setup.of(guest)).stop_timeout_s or oci.STOP_TIMEOUT_S
        if _is_overdue(setup, waited_s) and exits.record_kill(guest, timeout_s):
            _log_warnings(guest, [f"the program was killed, because it had not stopped within {timeout_s} s"])


def _log_warnings(guest: Guest, warnings: Iterable[str]) -> None:
    with suppress(OSError), open(guest.directory / monitor.LOG, "a") as log:
        log.writelines(f"nova0: warning: {one}\r\n" for one in warnings)


def _set_freezer(file: Path, state: str) -> None:
    """Change a freezer of cgroup v1 ahead of LXC, which sleeps for a second unless all processes stop at once."""
    file.write_text(state)
    for _ in range(FREEZE_POLLS):
        if file.read_text().strip() == state:
            return
        gevent.sleep(FREEZE_POLL_INTERVAL_S)


def _usb_nodes(guest: Guest) -> list[str]:
    devices = [usb.find(one.source) for one in Setup.of(guest).shares if one.kind == USB]
    return [node for device in devices if device for node in device.nodes()]


def _port_line(port: Port) -> str:
    return f"{port.peer} {port.tap} {port.mac} {port.mtu}"


def _exists(interface: str) -> bool:
    try:
        socket.if_nametoindex(interface)
    except OSError:
        return False
    return True
