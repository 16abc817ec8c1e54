"""The libvirt driver: a guest is a libvirt domain of the same uuid, its disk a qcow2 overlay.

Only what the contract asks; XML, connection, events, capacity and disks are in modules of their own.
"""

from __future__ import annotations

import dataclasses
import platform
from collections.abc import Callable
from contextlib import nullcontext, suppress
from functools import partial
from pathlib import Path
from typing import Any, ClassVar

from gevent.lock import RLock
from msgspec.structs import replace
from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.drivers.findings import OK, Finding, Look, refusal
from nova0.host.disk import ownership
from nova0.host.image import cache
from nova0.host.shares import sources
from nova0.host.virt import qemu_watchdog
from nova0.host.virt.clones import GuestClones
from nova0.host.virt.driver import Driver, GuestDisks
from nova0.host.virt.libvirt import (
    apparmor,
    capacity,
    confinement,
    console_log,
    guest_xml,
    kvm_probe,
    screen,
    tap_grip,
    uefi,
)
from nova0.host.virt.libvirt.checks import guests, machine, passthrough, sample_guest, security
from nova0.host.virt.libvirt.connection import Connection
from nova0.host.virt.libvirt.domain import (
    backup,
    capture,
    cdrom,
    counters,
    disk_files,
    file_systems,
    firmware_state,
    guest_agent,
    hardware,
    interfaces,
    lookup,
    numa,
    power,
    shares,
    upgrade,
)
from nova0.host.virt.libvirt.domain.consoles import DomainConsoles
from nova0.host.virt.libvirt.domain.monitor import DomainMonitor
from nova0.host.virt.libvirt.domain.snapshots import InternalSnapshots
from nova0.host.virt.libvirt.domain.volumes import DomainVolumes
from nova0.host.virt.libvirt.domain_driver import DomainDriver
from nova0.host.virt.libvirt.domain_state import STOPPED, note_start
from nova0.host.virt.libvirt.events import Events
from nova0.host.virt.libvirt.library import libvirt
from nova0.host.virt.libvirt.migration.peer_to_peer import PeerToPeer
from nova0.host.virt.libvirt.pci import assignment, hostdev, inventory
from nova0.host.virt.libvirt.pci import options as pci_options
from nova0.host.virt.snapshots import DiskSnapshots
from nova0.objects.backup import Bitmaps
from nova0.objects.capabilities import SOCKET, Capabilities, Operation
from nova0.objects.devices import FirmwareState
from nova0.objects.diagnostics import Diagnostics, GuestCounters
from nova0.objects.errors import DriverError
from nova0.objects.host import HostState
from nova0.objects.instance import Instance
from nova0.objects.network.topology import Port
from nova0.objects.numa import wanted as numa_wanted
from nova0.objects.share import USB
from nova0.objects.states import PowerState
from nova0.system import threads
from nova0.system.packages import install_hint, local_name

NOT_OFFERED = "libvirt cannot use KVM; emulating (let QEMU's user open /dev/kvm, then restart libvirt and nova0)"

declare(
    [
        cfg.StrOpt(
            "connection_uri",
            default="",
            help="libvirt connection URI. If empty, nova0 uses the system libvirtd if it is running, and otherwise "
            "starts a private one (as root, without systemd). 'own' always uses a private libvirtd.",
        ),
        cfg.StrOpt(
            "virt_type",
            default="auto",
            choices=["auto", "kvm", "qemu"],
            help="Virtualization type. auto uses KVM if it works, otherwise QEMU emulation.",
        ),
        cfg.BoolOpt("vnc", default=True, help="Give each guest a VNC console, on a UNIX socket in its directory."),
        cfg.StrOpt(
            "cpu_dedicated_set",
            default="",
            help="Host CPUs reserved for servers with hw:cpu_policy=dedicated, e.g. 2-7,^4. Each vCPU is pinned to one "
            "of them. Other guests defined after this is set do not use these CPUs.",
        ),
    ],
    group="libvirt",
)
_ONLY_FOR_CONTAINERS = (
    Operation.OCI_IMAGES,
    Operation.OCI_OPTIONS,
    Operation.CONTAINER_FILES,
    Operation.CONTAINER_ROOT_VOLUMES,
    Operation.HOST_FILES,
    Operation.SHARED_VOLUMES,
    Operation.HOST_DEVICES,
    Operation.NESTING,
)


class LibvirtDriver(DomainDriver):
    """`state_dir` holds instances/<uuid>/, nova0's own libvirtd (where one is needed) and the KVM answer.
    Arguments left None come from the options of the group libvirt."""

    name: ClassVar[str] = "libvirt"
    formats: ClassVar[tuple[str, ...]] = (*Driver.formats, "iso")
    capabilities: ClassVar[Capabilities] = Capabilities(
        volume_kind=SOCKET,
        operations=tuple(one for one in Operation if one not in _ONLY_FOR_CONTAINERS),
    )
    packages: ClassVar[dict[str, str]] = {
        f"qemu-system-{platform.machine()}": kvm_probe.EMULATOR_PACKAGE,
        "qemu-img": "qemu-utils",
        "libvirtd": "libvirt-daemon",
    }
    guest_options: ClassVar[tuple[str, ...]] = ("libvirt.connection_uri",)

    def __init__(
        self,
        host: str,
        cluster_id: str,
        state_dir: Path,
        *,
        connection_uri: str | None = None,
        virt_type: str | None = None,
        vnc: bool | None = None,
        address: str = "",
        tunnel_address: str = "",
    ) -> None:
        super().__init__(host, cluster_id, state_dir, address=address, tunnel_address=tunnel_address)
        self._file_systems = file_systems.Poller(self.on_guest)
        self._wanted_type = CONF.libvirt.virt_type if virt_type is None else virt_type
        self._vnc = CONF.libvirt.vnc and CONF.vnc.enabled if vnc is None else vnc
        self._dedicated = numa.cpu_set(CONF.libvirt.cpu_dedicated_set)
        self._pci = pci_options.load()
        self._placing = RLock()  # two guests at once would find the same processors or PCI devices free
        self._sent_freeze: dict[str, bool] = {}
        self.notes: list[str] = []
        self._capabilities: guest_xml.HostCapabilities | None = None
        self._clones: GuestClones | None = None
        self._uri = CONF.libvirt.connection_uri if connection_uri is None else connection_uri
        self._apparmor = apparmor.Rules(state_dir, cache.configured_directory(state_dir))
        self.connection = Connection(host, state_dir, self._uri, self._subscribe)

    def check(self) -> None:
        self.connection.check()
        self._check_passthrough()

    def _check_passthrough(self) -> None:
        """Raise DriverError if devices are configured for the private libvirtd, whose /dev has no VFIO groups."""
        if self._pci.specs and self.connection.needs_own_daemon():
            raise DriverError(
                f"{self.host}: [pci] device_spec does not work with nova0's private libvirtd: start the system's "
                "libvirtd (package libvirt-daemon-system), or remove the option"
            )

    def diagnose(self, look: Look) -> list[Finding]:
        found = [*machine.check(look), *security.check(look), *guests.check(look), *passthrough.check(look, self._pci)]
        kvm_works = any(one.subject == "KVM" and one.level == OK for one in found)
        found += sample_guest.check(look, self._uri, self._wanted_type, kvm_works=kvm_works)
        try:
            self._check_passthrough()
        except DriverError as error:
            found.append(refusal("PCI passthrough", error.message))
        return found

    def open(self) -> list[str]:
        self.state_dir.mkdir(parents=True, exist_ok=True)
        self._events = self._events or Events(self._ours.__contains__, lambda event: self.on_event(event))
        choice = None
        if self.connection.needs_own_daemon():  # It must not see a KVM that hangs, so the test precedes its start.
            choice = self._choose_virt_type(None)
            self.connection.daemon.without_kvm = choice[0] != "kvm"
        self.connection.open()
        arch = self._call("reading the host's capabilities", lambda conn: conn.getInfo()[0])
        emulator = self._call("reading the host's capabilities", lambda conn: capacity.emulator(conn, arch))
        if emulator is None:
            remedy = install_hint(kvm_probe.EMULATOR_PACKAGE)
            raise DriverError(f"{self.host}: libvirt has no emulator for {arch}: {remedy}")
        virt_type, note = choice or self._choose_virt_type(emulator)
        if virt_type == "kvm" and self._wanted_type == "auto":
            offered = self._call("reading the host's capabilities", lambda conn: capacity.offers_kvm(conn, arch))
            virt_type, note = ("kvm", "") if offered else ("qemu", NOT_OFFERED)
        self._capabilities = self._capabilities_for(emulator, arch, virt_type)
        self.notes = [note] if note else []
        self._owner = self._call("looking up the hypervisor's user", capacity.owner)
        if "apparmor" in self._call("reading the host's capabilities", capacity.security_models):
            with self._errors_of("preparing AppArmor"):
                self._apparmor.install()
        self._call(
            "updating the guests' definitions",
            lambda conn: upgrade.update_definitions(conn, self.cluster_id, self._directory),
        )
        self._events.paused = {guest.uuid for guest in self.found() if guest.power_state == PowerState.PAUSED}
        return list(self.notes)

    def _capabilities_for(self, emulator: str, arch: str, virt_type: str) -> guest_xml.HostCapabilities:
        firmwares = uefi.installed(arch)
        cpus = self._call("reading the host's CPU model", lambda conn: hardware.read(conn, emulator, arch, virt_type))
        devices = self._call(
            "reading the host's capabilities", lambda conn: hardware.devices(conn, emulator, arch, virt_type, firmwares)
        )
        return guest_xml.HostCapabilities(
            cluster_id=self.cluster_id,
            virt_type=virt_type,
            emulator=emulator,
            arch=arch,
            vnc=self._vnc,
            hardware=replace(cpus, devices=devices),
            firmwares=firmwares,
        )

    def _capabilities_of(self, instance: Instance) -> guest_xml.HostCapabilities:
        """Return the host's capabilities. QEMU is asked for its NIC models only if the image names one."""
        host = self._opened()
        if "hw_vif_model" not in instance.image_properties:
            return host
        return dataclasses.replace(host, nic_replacements=hardware.nic_replacements(host.emulator))

    def _choose_virt_type(self, emulator: str | None) -> tuple[str, str]:
        """Return "kvm" or "qemu", and the reason if KVM was wanted but does not work."""
        if self._wanted_type != "auto":
            return self._wanted_type, ""
        works, note = kvm_probe.answers(self.state_dir, emulator)
        return "kvm" if works else "qemu", note

    def close(self) -> None:
        self._capabilities = None
        self._file_systems.close()
        super().close()

    def host_state(self) -> HostState:
        virt_type = self._opened().virt_type
        state = self._call(
            "reading the host's capacity", lambda c: capacity.read(c, self.host, self.state_dir, virt_type)
        )
        state.address, state.tunnel_address, state.notes = self.address, self.tunnel_address, list(self.notes)
        state.hardware = self._opened().hardware
        described = self._call("reading the host's capacity", lambda conn: conn.getCapabilities())
        state.numa, state.resources = numa.capacity(numa.cells_of(described, self._dedicated))
        groups = self._call("listing PCI devices", lambda conn: assignment.survey(conn, self.cluster_id, self._pci))
        state.pci_devices, state.resources = inventory.candidates(groups), state.resources | inventory.resources(groups)
        consoles = (self.state_dir / "instances").glob(f"*/{guest_xml.CONSOLE_LOG}")
        for log in (*consoles, *self.connection.daemon.logs.rglob("*.log")):
            console_log.trim(log)
        return state

    def define(self, instance: Instance, disks: GuestDisks) -> None:
        step = f"defining {instance.domain_name}"
        if self._is_running(step, instance.uuid):
            return
        with self._errors_of(step):
            devices = assignment.wanted(instance, self._pci)
            if self.connection.uses_own and any(one.kind == USB for one in instance.shares):
                package = local_name("libvirt-daemon-system")
                raise DriverError(f"USB passthrough needs the system's libvirtd: install {package}")
            disk_files.make(instance, disks, self.owner())
            text = guest_xml.guest_xml(instance, disks, self._capabilities_of(instance))
            threads.offload(self._tpm_states(instance.uuid).activate, instance.disk, bool(instance.devices.tpm_version))
        wanted = numa_wanted(instance.flavor, instance.image_properties)

        def work(conn: Any) -> None:
            definition = text
            if devices:
                groups = assignment.survey(conn, self.cluster_id, self._pci)
                definition = hostdev.with_devices(text, assignment.choose(groups, instance.uuid, devices))
            if wanted.cells or self._dedicated:
                cells = numa.cells_of(conn.getCapabilities(), self._dedicated)
                if wanted.cells:
                    numa.take(cells, lookup.other_definitions(conn, instance.uuid))
                definition = numa.placed(definition, instance.flavor, wanted, cells)
            conn.defineXML(shares.with_shares(definition, instance, self.state_dir))

        self._ours.add(instance.uuid)
        with self._placing if wanted.cells or devices else nullcontext():
            self._call(step, work)

    def start(self, uuid: str) -> None:
        def work(domain: Any) -> None:
            assignment.check_start(domain, self.cluster_id, self._pci)
            note_start(self._screen(domain, uuid).with_name(guest_xml.CONSOLE_LOG))
            power.start(domain)
            ownership.close_socket(self._screen(domain, uuid))
            with suppress(libvirt.libvirtError):  # The periodic check tries again, and reports a failure.
                shares.plug_devices(domain, shared)

        shared = shares.stored_in(self.on_guest("starting", uuid, self._about))
        self._give_files("starting", uuid)
        with self._errors_of(f"starting guest {uuid}"):
            sources.check(shared, self.host, self.state_dir)
            with shares.serving(shared, uuid, self.state_dir, self._owner):
                self.on_guest("starting", uuid, work)

    def shut_down(self, uuid: str) -> None:
        self._change_power("shutting down", uuid, power.shut_down)

    def suspend(self, uuid: str) -> None:
        with self._slow:
            self._change_power("suspending", uuid, power.suspend)

    def _export_running(self, instance: Instance, disk: Path, target: Path, check: Callable[[], None]) -> None:
        on_domain = partial(self.on_guest, "copying the disk of", instance.uuid)
        backup.copy(on_domain, self._slow, target, self._owner, instance.image_says("os_require_quiesce"), check)

    def capture_disks(
        self,
        instance: Instance,
        targets: dict[Path, Path],
        bitmaps: Bitmaps,
        started: Callable[[], None],
        check: Callable[[], None],
    ) -> bool:
        on_domain = partial(self.on_guest, "backing up", instance.uuid)
        with self._errors_of(f"backing up guest {instance.uuid}"):
            return capture.copy(on_domain, targets, bitmaps, self._owner, started, check)

    def drop_bitmaps(self, uuid: str, disks: list[Path], names: list[str]) -> None:
        self.on_guest("backing up", uuid, lambda domain: capture.drop_bitmaps(domain, disks, names))

    def abort_export(self, uuid: str) -> None:
        with self._slow:
            self.on_guest("aborting the disk copy of", uuid, backup.abort)

    def extend_root_disk(self, uuid: str, disk: Path, size_gb: int) -> None:
        on_domain = partial(self.on_guest, "extending the root disk of", uuid)
        with self._slow, self._errors_of(f"extending the root disk of guest {uuid}"):
            disk_files.extend(on_domain, disk, size_gb, self._owner)

    def check_shared_disk(self, disk: Path) -> None:
        with self._errors_of("taking over a disk"):
            disk_files.check_header(disk)

    def read_firmware_state(self, instance: Instance, disk: str) -> FirmwareState:
        with self._errors_of(f"reading the firmware state of guest {instance.uuid}"):
            return threads.offload(self._state_files(instance).read, disk)

    def write_firmware_state(self, instance: Instance, state: FirmwareState) -> None:
        with self._errors_of(f"writing the firmware state of guest {instance.uuid}"):
            threads.offload(self._state_files(instance).write, state, guest_xml.firmware_of(instance, self._opened()))

    def _state_files(self, instance: Instance) -> firmware_state.StateFiles:
        return firmware_state.StateFiles(instance, self.state_dir, self._owner, self._tpm_states(instance.uuid))

    def drop_tpm_state(self, uuid: str, disk: str) -> None:
        threads.offload(self._tpm_states(uuid).drop, disk)

    def _tpm_states(self, uuid: str) -> firmware_state.TpmStates:
        own = self.connection.daemon.home / "lib" / "swtpm"
        return firmware_state.TpmStates(own if self.connection.uses_own else firmware_state.SYSTEM_TPM_DIRECTORY, uuid)

    def snapshots(self, instance: Instance, directories: list[Path]) -> DiskSnapshots:
        on_domain = partial(self.on_guest, "changing the snapshots of", instance.uuid)
        return InternalSnapshots(instance, directories, self._owner, on_domain)

    def live_migration(self) -> PeerToPeer:
        return PeerToPeer(self)

    def consoles(self) -> DomainConsoles:
        return DomainConsoles(self.host, self.on_guest, self._owner.uid)

    def volumes(self) -> DomainVolumes:
        return DomainVolumes(self.host, self._call, self.on_guest, self._slow, self._sent_freeze, self._monitor)

    def _monitor(self, uuid: str) -> DomainMonitor:
        on_domain = partial(self.on_guest, "accessing a volume of", uuid)
        return DomainMonitor(uuid, self._owner.uid, self._directory(uuid), on_domain, self._pauses)

    def clones(self) -> GuestClones:
        from nova0.host.virt.libvirt.instant.clones import DomainClones

        self._clones = self._clones or DomainClones(self)
        return self._clones

    def attach_interface(self, instance: Instance, port: Port) -> None:
        element = guest_xml.interface(port, instance.image_properties, self._capabilities_of(instance))
        self.on_guest(
            "attaching an interface to", instance.uuid, lambda domain: interfaces.attach(domain, port.mac, element)
        )

    def change_cdrom(self, instance: Instance, medium: Path | None) -> None:
        with self._slow:
            self.on_guest("changing the CD of", instance.uuid, lambda domain: cdrom.change(domain, medium))

    def set_password(self, uuid: str, user: str, password: str) -> None:
        with self._slow:
            self.on_guest(
                "setting a password in", uuid, lambda domain: guest_agent.set_password(domain, user, password)
            )

    def inject_nmi(self, uuid: str) -> None:
        self.on_guest("interrupting", uuid, lambda domain: domain.injectNMI())

    def diagnostics(self, uuid: str) -> Diagnostics:
        read = partial(counters.read, virt_type=self._opened().virt_type)
        return self.on_guest("inspecting", uuid, read, read_only=True)

    def counters(self) -> dict[str, GuestCounters]:
        found = self._call("reading the guests' counters", counters.of_all, read_only=True)
        mounted = self._file_systems.latest(found.keys() & self._ours)
        return {uuid: replace(one, file_systems=mounted.get(uuid, ())) for uuid, one in found.items()}

    def _undefine(self, domain: Any) -> None:
        domain.undefineFlags(
            libvirt.VIR_DOMAIN_UNDEFINE_MANAGED_SAVE
            | libvirt.VIR_DOMAIN_UNDEFINE_SNAPSHOTS_METADATA
            | libvirt.VIR_DOMAIN_UNDEFINE_CHECKPOINTS_METADATA
            | libvirt.VIR_DOMAIN_UNDEFINE_NVRAM
        )
        (self.connection.daemon.logs / "qemu" / f"{domain.name()}.log").unlink(missing_ok=True)
        self._tpm_states(domain.UUIDString()).drop_all()

    def intact(self, uuid: str) -> bool:
        return (self._directory(uuid) / guest_xml.CONSOLE_LOG).exists() and self._has_screen(uuid)

    def mend(self, uuid: str, taps: list[str]) -> list[str]:
        text = self.on_guest("mending", uuid, lambda domain: domain.XMLDesc())
        lacks = []
        if taps:
            try:
                threads.offload(tap_grip.hold, uuid, self._owner.uid, guest_xml.taps(text, taps))
            except OSError as error:
                lacks.append(
                    f"the guest has no network: its tap was deleted, and the new one cannot be attached ({error})"
                )
        if not (self._directory(uuid) / guest_xml.CONSOLE_LOG).exists():
            lacks.append("the console log was deleted, so console output is lost")
        if not self._has_screen(uuid) and guest_xml.has_screen(text):
            try:
                self.on_guest(
                    "restoring the VNC console of", uuid, lambda domain: screen.give(domain, self._screen(domain, uuid))
                )
            except DriverError as error:
                lacks.append(f"the VNC socket was deleted: {error.message}")
        self.on_guest(
            "attaching USB devices to", uuid, lambda one: shares.plug_devices(one, shares.stored_in(self._about(one)))
        )
        return lacks

    def _has_screen(self, uuid: str) -> bool:
        path = self._directory(uuid) / guest_xml.SCREEN
        return not (self._vnc and guest_xml.fits(path)) or path.exists()

    def keep_watchdog(self, lease: Path) -> None:
        qemu_watchdog.start(lease, self.host, self._owner.uid)

    def tend(self) -> None:
        self.connection.tend()

    def sweep(self) -> list[str]:
        if self._capabilities is None:
            self.open()
        removed = super().sweep()
        if self._apparmor.remove():
            removed.append("nova0's AppArmor rules")
        if self.connection.uses_own:
            self.connection.daemon.stop()
            removed.append("nova0's own libvirtd")
        return removed

    def _screen(self, domain: Any, uuid: str) -> Path:
        about = self._about(domain) or {}
        return Path(about.get("directory") or self._directory(uuid)) / guest_xml.SCREEN

    def _give_files(self, doing: str, uuid: str) -> None:
        """A stopped guest's files may be of an earlier version, when guests ran as root: QEMU's user gets them."""

        def work(domain: Any) -> tuple[str, str] | None:
            if domain.state()[0] not in STOPPED:
                return None
            about = self._about(domain) or {}
            return domain.XMLDesc(libvirt.VIR_DOMAIN_XML_INACTIVE), about.get("directory", "")

        found = self.on_guest(doing, uuid, work)
        if found is not None:
            folder = Path(found[1] or self._directory(uuid))
            try:
                confinement.hand_over(found[0], folder, self._owner)
            except OSError as error:
                raise DriverError(
                    f"{self.host}: cannot set up the files of guest {uuid}: {error}: check {folder}"
                ) from error

    def _opened(self) -> guest_xml.HostCapabilities:
        if self._capabilities is None:
            raise DriverError(f"{self.host}: the libvirt driver is not open")
        return self._capabilities
