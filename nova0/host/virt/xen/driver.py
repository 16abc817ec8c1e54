"""The xen driver: a guest is a paravirtualized domain of the system's libvirt, and its disk is a qcow2 overlay."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from typing import Any, ClassVar

from nova0.drivers.findings import OK, Finding, Look
from nova0.host.virt.driver import Found, GuestDisks
from nova0.host.virt.libvirt import capacity, console_log
from nova0.host.virt.libvirt.connection import Connection
from nova0.host.virt.libvirt.domain import disk_files, interfaces, lookup
from nova0.host.virt.libvirt.domain_driver import DomainDriver
from nova0.host.virt.libvirt.guest_xml import CONSOLE_LOG
from nova0.host.virt.xen import checks, disk_backend, domain_xml, reboots
from nova0.host.virt.xen.volumes import XenVolumes
from nova0.host.volumes import storage_daemon
from nova0.objects.capabilities import SOCKET, VETH, XEN, Capabilities, Operation
from nova0.objects.errors import DriverError, InstanceNotFound
from nova0.objects.host import HostState
from nova0.objects.instance import Instance
from nova0.objects.network.topology import Port
from nova0.objects.states import PowerState
from nova0.system import atomic_file, programs

URI = "xen:///system"
CONSOLE_LOGS = Path("/var/log/xen/console")
MIN_GUEST_MEMORY_MB = 512


class XenDriver(DomainDriver):
    name: ClassVar[str] = "xen"
    lacks_smbios: ClassVar[bool] = True
    capabilities: ClassVar[Capabilities] = Capabilities(
        vm_mode=XEN,
        port_kind=VETH,
        volume_kind=SOCKET,
        operations=(
            Operation.PAUSE,
            Operation.REBUILD,
            Operation.SNAPSHOT,
            Operation.SERVER_SNAPSHOTS,
            Operation.ATTACH_INTERFACE,
            Operation.CONSOLE_LOG,
            Operation.CONFIG_DRIVE,
            Operation.DIRECT_KERNEL_BOOT,
        ),
    )
    packages: ClassVar[dict[str, str]] = {
        "qemu-img": "qemu-utils",
        storage_daemon.PROGRAM: storage_daemon.PACKAGE,
        "xenstore-read": "xenstore-utils",
        "tc": "iproute2",
    }

    def __init__(
        self, host: str, cluster_id: str, state_dir: Path, *, address: str = "", tunnel_address: str = ""
    ) -> None:
        super().__init__(host, cluster_id, state_dir, address=address, tunnel_address=tunnel_address)
        self.connection = Connection(host, state_dir, URI, self._subscribe)

    def check(self) -> None:
        for finding in checks.check(Look(self.state_dir)):
            if finding.level != OK:
                raise DriverError(f"{self.host}: {finding.found}: {finding.remedy}")
        super().check()
        with closing(Connection(self.host, self.state_dir, URI, lambda conn: None)) as connection:
            if connection.call("reading the host's capacity", _guest_memory_mb) < MIN_GUEST_MEMORY_MB:
                raise DriverError(
                    f"{self.host}: dom0 leaves less than {MIN_GUEST_MEMORY_MB} MiB for guests: add a limit such as "
                    "dom0_mem=2G,max:2G to GRUB_CMDLINE_XEN_DEFAULT, run update-grub, and reboot"
                )

    def diagnose(self, look: Look) -> list[Finding]:
        found = checks.check(look)
        return found + super().diagnose(look) if all(one.level == OK for one in found) else found

    def open(self) -> list[str]:
        self.check()
        try:
            self.state_dir.mkdir(parents=True, exist_ok=True)
            CONSOLE_LOGS.mkdir(parents=True, exist_ok=True)
            atomic_file.write(domain_xml.VIF_SCRIPT, Path(__file__).with_name("vif.sh").read_bytes(), 0o755)
        except OSError as error:
            raise DriverError(f"{self.host}: cannot set up the xen driver ({error}): run nova0 as root") from error
        self._events = self._events or reboots.XenEvents(self._ours.__contains__, lambda event: self.on_event(event))
        self._events.paused = {guest.uuid for guest in self.found() if guest.power_state == PowerState.PAUSED}
        return []

    def host_state(self) -> HostState:
        step = "reading the host's capacity"
        state = self._call(step, lambda conn: capacity.read(conn, self.host, self.state_dir, "xen"))
        state.memory_mb = self._call(step, _guest_memory_mb)
        state.supported = [(state.arch, "xen", mode) for mode in (XEN, "pv")]
        state.address, state.tunnel_address = self.address, self.tunnel_address
        for log in (self.state_dir / "instances").glob(f"*/{CONSOLE_LOG}"):
            console_log.trim(log)
        return state

    def define(self, instance: Instance, disks: GuestDisks) -> None:
        step = f"defining {instance.domain_name}"
        if self._is_running(step, instance.uuid):
            return
        with self._errors_of(step):
            text = domain_xml.domain_xml(instance, disks, self.cluster_id)
            disk_files.make(instance, disks, self._owner)
        with suppress(InstanceNotFound):  # The new definition may have other volumes.
            self.volumes().stop_exports(instance.uuid)
        self._ours.add(instance.uuid)
        self._call(step, lambda conn: conn.defineXML(text))

    def start(self, uuid: str) -> None:
        def work(domain: Any) -> None:
            (link := _console_link(domain)).unlink(missing_ok=True)
            link.symlink_to(self._directory(uuid) / CONSOLE_LOG)
            domain.create()

        on_domain = partial(self.on_guest, "starting", uuid)
        if on_domain(lambda domain: domain.isActive()):
            return
        self.volumes().start_exports(uuid)
        on_domain(work)
        try:
            with self._errors_of(f"starting guest {uuid}"):
                disk_backend.wait_for_disks(on_domain)
        except DriverError:
            self.cut_power(uuid)
            raise

    def shut_down(self, uuid: str) -> None:
        self.on_guest("shutting down", uuid, lambda domain: domain.isActive() and domain.shutdown())

    def remove(self, uuid: str) -> None:
        with suppress(InstanceNotFound):
            self.cut_power(uuid)
            self.volumes().stop_exports(uuid)
        super().remove(uuid)

    def _undefine(self, domain: Any) -> None:
        _console_link(domain).unlink(missing_ok=True)
        domain.undefine()

    def _export_running(self, instance: Instance, disk: Path, target: Path, check: Callable[[], None]) -> None:
        if instance.image_says("os_require_quiesce"):
            raise DriverError("the image sets os_require_quiesce, but Xen guests have no agent: stop the server first")
        on_domain = partial(self.on_guest, "copying the disk of", instance.uuid)
        disk_backend.copy(on_domain, disk, target, self._owner, check)

    def abort_export(self, uuid: str) -> None:
        disk_backend.abort(partial(self.on_guest, "aborting the disk copy of", uuid))

    def snapshots(self, instance: Instance, directories: list[Path]) -> disk_backend.XenSnapshots:
        on_domain = partial(self.on_guest, "changing the snapshots of", instance.uuid)
        return disk_backend.XenSnapshots(instance, directories, self._owner, on_domain)

    def volumes(self) -> XenVolumes:
        return XenVolumes(self.host, self._call, self.on_guest, self._slow, {})

    def attach_interface(self, instance: Instance, port: Port) -> None:
        attach = partial(interfaces.attach, mac=port.mac, interface=domain_xml.interface(port))
        self.on_guest("attaching an interface to", instance.uuid, attach)

    def mend(self, uuid: str, taps: list[str]) -> list[str]:
        results = [programs.run([str(domain_xml.VIF_SCRIPT), "connect", domain_xml.vif_name(tap)]) for tap in taps]
        return [f"an interface cannot be reconnected ({one.stderr.strip()})" for one in results if one.returncode]

    def sweep(self) -> list[str]:
        script = domain_xml.VIF_SCRIPT
        removed = super().sweep()
        with closing(self):
            others = self._call("listing guests", lambda conn: lookup.other_definitions(conn, ""))
        if script.exists() and not any(str(script) in text for text in others):
            script.unlink()
            removed.append(str(script))
        return removed

    def _about(self, domain: Any) -> dict[str, str] | None:
        if (about := super()._about(domain)) is not None:
            reboots.wait_for_outcome(domain)
        return about

    def _found(self, domain: Any) -> Found | None:
        found = super()._found(domain)
        if found is None or found.power_state != PowerState.SHUTDOWN:
            return found
        reboots.wait_for_outcome(domain)
        return super()._found(domain)


def _guest_memory_mb(conn: Any) -> int:
    """Return the machine's memory without that of dom0."""
    return int(conn.getInfo()[1] - conn.lookupByID(0).maxMemory() // 1024)


def _console_link(domain: Any) -> Path:
    """Return the path to which xenconsoled appends a domain's output."""
    return CONSOLE_LOGS / f"guest-{domain.name()}.log"
