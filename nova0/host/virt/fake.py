"""A hypervisor in memory: instant, of any size, with delays and failures on order.

Its guests outlive a killed agent, as a real hypervisor's do (one small file, written atomically). No
image bytes, no processes, no threads, no devices may enter: thousands of these run in one process.
"""

from __future__ import annotations

import fnmatch
import logging
import shutil
import time
from collections.abc import Callable
from pathlib import Path
from typing import ClassVar

import gevent
import msgspec
from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.host.virt.driver import Driver, Found, GuestDisks, GuestEvent, nvram_name
from nova0.host.virt.fake_consoles import FakeConsoles
from nova0.host.virt.fake_counters import made_up
from nova0.host.virt.fake_guest import FakeGuest, FakeVolumes
from nova0.host.virt.fake_snapshots import FakeSnapshots
from nova0.host.virt.live_migration import LiveMigration, Receiving, Sending
from nova0.host.virt.snapshots import DiskSnapshots
from nova0.objects.capabilities import SOCKET, Capabilities, Operation
from nova0.objects.devices import CHOICES, FirmwareState, offer
from nova0.objects.diagnostics import Diagnostics, DiskCounters, GuestCounters, NicCounters
from nova0.objects.errors import DriverError, InstanceNotFound
from nova0.objects.host import Exits, Hardware, HostState, MigrationProgress
from nova0.objects.instance import Instance
from nova0.objects.network.topology import Port
from nova0.objects.states import PowerState, SourceState
from nova0.relay import End
from nova0.system import atomic_file
from nova0.system.threads import let_others

LOG = logging.getLogger(__name__)
STAGES = ("define", "start", "shut_down", "cut_power", "reset", "pause", "unpause", "remove", "suspend",
          "export_disk", "grow_disk", "attach_interface", "detach_interface", "set_password", "inject_nmi",
          "migrate", "change_cdrom", "attach_volume", "detach_volume", "extend_volume",
          "mirror_volume", "pivot_volume")  # fmt: skip
NO_SPACE = "paused because there is no space for its disk: free space on this host, and the guest resumes automatically"
DISK_FAILS = "paused by an I/O error on its disk: see this host's kernel log; nova0 retries every few minutes"
MONITOR_S = 0.02
FAIL_KEY = "nova0:fail"  # server property: the stage that shall fail, e.g. nova0:fail=start

declare(
    [
        cfg.IntOpt("vcpus", default=64, min=1, help="Number of CPUs of a fake host."),
        cfg.IntOpt("memory_mb", default=262144, min=1, help="Memory of a fake host, MiB."),
        cfg.IntOpt("disk_gb", default=4096, min=1, help="Disk of a fake host, GiB."),
        cfg.DictOpt(
            "delays",
            default={},
            help="Seconds an operation takes, by name, e.g. define:0.2,start:1. Names: " + ", ".join(STAGES) + ".",
        ),
        cfg.DictOpt(
            "fail",
            default={},
            help="Failures to inject, as OPERATION:SERVER_NAME, e.g. start:bad-*,define:worse-*. The server property "
            f"{FAIL_KEY}=OPERATION does the same for one server.",
        ),
        cfg.FloatOpt(
            "shutdown_s",
            default=0.0,
            help="Seconds that a guest takes to shut down. If negative, guests ignore shutdown requests.",
        ),
        cfg.BoolOpt("persist", default=True, help="Keep guests in fake-guests.json, so that they outlive the process."),
        cfg.BoolOpt("fetch_images", default=False, help="Fetch and verify images although no guest reads them."),
    ],
    group="fake",
)


_guests = msgspec.json.Decoder(dict[str, FakeGuest])


class FakeDriver(Driver):
    name: ClassVar[str] = "fake"
    formats: ClassVar[tuple[str, ...]] = (*Driver.formats, "iso")
    capabilities: ClassVar[Capabilities] = Capabilities(vm_mode="", volume_kind=SOCKET, operations=tuple(Operation))
    export_format: ClassVar[str] = "raw"
    network_driver: ClassVar[str] = "none"
    simulated: ClassVar[bool] = True

    def __init__(self, host: str, cluster_id: str, state_dir: Path, **addresses: str) -> None:
        super().__init__(host, cluster_id, state_dir, **addresses)
        self._file = state_dir / "fake-guests.json"
        self._all: dict[str, FakeGuest] = {}
        self._started_at = time.time()
        self._consoles = FakeConsoles(host, lambda uuid: self._guest(uuid).power)

    def needs_files(self) -> bool:
        return CONF.fake.fetch_images

    def keeps_guests(self) -> bool:
        return CONF.fake.persist

    def open(self) -> list[str]:
        unknown = sorted((set(CONF.fake.delays) | set(CONF.fake.fail)) - set(STAGES))
        if unknown:
            raise DriverError(
                f"{self.host}: unknown operation {', '.join(unknown)} in [fake] delays or fail: use {', '.join(STAGES)}"
            )
        if CONF.fake.persist and self._file.exists():
            try:
                self._all = _guests.decode(self._file.read_bytes())
            except (OSError, msgspec.DecodeError) as error:
                LOG.error("%s: %s cannot be read (%s): the simulated guests are lost", self.host, self._file, error)
        return ["guests are simulated: they have a power state and a console log, but nothing runs"]

    def close(self) -> None:
        self._all = dict(self._all)  # guests run on; nothing to disconnect

    def host_state(self) -> HostState:
        return HostState(
            host=self.host,
            hypervisor_hostname=self.host,
            hypervisor_type="fake",
            hypervisor_version=1000,
            virt_type="fake",
            arch="x86_64",
            vcpus=CONF.fake.vcpus,
            memory_mb=CONF.fake.memory_mb,
            disk_gb=CONF.fake.disk_gb,
            cpu_info={
                "arch": "x86_64",
                "model": "fake",
                "vendor": "nova0",
                "features": [],
                "topology": {"sockets": CONF.fake.vcpus, "cores": 1, "threads": 1},
            },
            supported=[("x86_64", "fake", "hvm"), ("aarch64", "fake", "hvm")],
            disk_free_gb=CONF.fake.disk_gb,
            numa=[{"cpus": CONF.fake.vcpus, "memory_mb": CONF.fake.memory_mb}],
            booted_at=self._started_at,
            hardware=Hardware(devices=tuple(one for name in CHOICES for one in offer(name))),
        )

    def define(self, instance: Instance, disks: GuestDisks) -> None:
        known = self._all.get(instance.uuid)
        if known is not None and known.power in (PowerState.RUNNING, PowerState.PAUSED):
            return
        made = FakeGuest(
            generation=instance.generation,
            name=instance.name,
            domain=instance.domain_name,
            directory=str(disks.directory),
            fail=instance.metadata.get(FAIL_KEY, ""),
            boots=known.boots if known else 0,
            disk=instance.rescue.disk if instance.rescue else instance.disk,
            cdrom=instance.drive.image.id if instance.drive and instance.drive.image else "",
            vcpus=instance.flavor.vcpus,
            memory_mb=instance.flavor.memory_mb,
            volumes={volume.attachment_id: volume.volume_id for volume in instance.volumes},
            macs={port.tap: port.mac for port in instance.ports},
        )
        self._work("define", made)
        for folder in filter(None, (disks.directory, disks.shared)):
            self.owner().folder(folder)
        if disks.shared:  # another host links to it
            disks.root(instance).touch(0o600)
        for blank in instance.blank_disks:
            disks.of(instance, blank).touch(0o600)
        self._all[instance.uuid] = made
        self._save()

    def start(self, uuid: str) -> None:
        guest = self._guest(uuid)
        if guest.power in (PowerState.RUNNING, PowerState.PAUSED):
            return
        self._work("start", guest)
        self._become(uuid, PowerState.RUNNING, "started")

    def shut_down(self, uuid: str) -> None:
        guest = self._guest(uuid)
        self._work("shut_down", guest)
        if guest.power == PowerState.RUNNING and CONF.fake.shutdown_s >= 0:
            gevent.spawn_later(CONF.fake.shutdown_s, self._obey, uuid, guest)

    def cut_power(self, uuid: str) -> None:
        guest = self._guest(uuid)
        self._work("cut_power", guest)
        self._become(uuid, PowerState.SHUTDOWN, "stopped")

    def reset(self, uuid: str) -> None:
        self._work("reset", self._guest(uuid))
        self._become(uuid, PowerState.SHUTDOWN, "stopped")
        self._become(uuid, PowerState.RUNNING, "started")

    def pause(self, uuid: str) -> None:
        self._work_in_running("pause", uuid)
        self._become(uuid, PowerState.PAUSED, "paused")

    def unpause(self, uuid: str) -> None:
        self._work_in_running("unpause", uuid)
        self._become(uuid, PowerState.RUNNING, "resumed")

    def suspend(self, uuid: str) -> None:
        if self._guest(uuid).power != PowerState.SUSPENDED:
            self._work_in_running("suspend", uuid)
            self._become(uuid, PowerState.SUSPENDED, "stopped")

    def export_disk(self, instance: Instance, disk: Path, target: Path, check: Callable[[], None]) -> None:
        """A fake disk has no file until something writes one."""
        self._work("export_disk", self._guest(instance.uuid))
        check()
        atomic_file.write(target, disk.read_bytes() if disk.exists() else bytes(512), sync=False)

    def grow_disk(self, copy: Path, size_gb: int) -> None:
        gevent.sleep(float(CONF.fake.delays.get("grow_disk", 0)))

    def extend_root_disk(self, uuid: str, disk: Path, size_gb: int) -> None:
        self._work("extend_volume", self._guest(uuid))

    def read_firmware_state(self, instance: Instance, disk: str) -> FirmwareState:
        path = Path(self._guest(instance.uuid).directory) / nvram_name(disk)
        return msgspec.json.decode(path.read_bytes(), type=FirmwareState) if path.exists() else FirmwareState()

    def write_firmware_state(self, instance: Instance, state: FirmwareState) -> None:
        path = Path(self._guest(instance.uuid).directory) / nvram_name(instance.disk)
        atomic_file.write(path, msgspec.json.encode(state), sync=False)

    def snapshots(self, instance: Instance, directories: list[Path]) -> DiskSnapshots:
        return FakeSnapshots(instance, directories)

    def live_migration(self) -> LiveMigration:
        return FakeMigration(self)

    def consoles(self) -> FakeConsoles:
        return self._consoles

    def volumes(self) -> FakeVolumes:
        return FakeVolumes(self._guest, self._work, self._save)

    def attach_interface(self, instance: Instance, port: Port) -> None:
        guest = self._guest(instance.uuid)
        self._work("attach_interface", guest)
        guest.macs[port.tap] = port.mac
        self._save()

    def detach_interface(self, uuid: str, port: Port) -> None:
        guest = self._guest(uuid)
        self._work("detach_interface", guest)
        guest.macs.pop(port.tap, None)
        self._save()

    def change_cdrom(self, instance: Instance, medium: Path | None) -> None:
        guest, wanted = self._guest(instance.uuid), instance.drive and instance.drive.image
        if guest.cdrom != (image_id := wanted.id if wanted else ""):
            self._work("change_cdrom", guest)
            guest.cdrom = image_id
            self._save()

    def set_password(self, uuid: str, user: str, password: str) -> None:
        self._work_in_running("set_password", uuid)

    def inject_nmi(self, uuid: str) -> None:
        self._work_in_running("inject_nmi", uuid)

    def diagnostics(self, uuid: str) -> Diagnostics:
        """Nothing runs, so every counter is 0."""
        guest = self._guest(uuid)
        return Diagnostics(
            driver="libvirt",  # clients take only the names of Nova's real drivers; its own fake says the same
            hypervisor="fake",
            memory_mb=guest.memory_mb,
            memory_used_mb=0,
            cpu_times_ns=[0] * guest.vcpus,
            disks={"vda": DiskCounters()},
            nics={tap: NicCounters(mac_address=mac) for tap, mac in guest.macs.items()},
        )

    def counters(self) -> dict[str, GuestCounters]:
        running = ((uuid, guest) for uuid, guest in self._all.items() if guest.power == PowerState.RUNNING)
        return {uuid: made_up(uuid, guest.vcpus, guest.memory_mb, guest.volumes) for uuid, guest in running}

    def remove(self, uuid: str) -> None:
        guest = self._all.get(uuid)
        if guest is None:
            return
        self._work("remove", guest)
        shutil.rmtree(guest.directory, ignore_errors=True)
        self._all.pop(uuid, None)
        self._consoles.changed(uuid, PowerState.SHUTDOWN)
        self._save()

    def find(self, uuid: str) -> Found | None:
        guest = self._all.get(uuid)
        return None if guest is None else _found(uuid, guest)

    def found(self) -> list[Found]:
        guests = []
        for number, uuid in enumerate(list(self._all), 1):
            if guest := self.find(uuid):
                guests.append(guest)
            if number % 100 == 0:  # A fake host may have ten thousand guests.
                let_others()
        return guests

    def console_log(self, uuid: str, most_bytes: int) -> bytes:
        guest = self._guest(uuid)
        boot = (
            f"[    0.000000] fake guest {guest.domain} on {self.host}\n"
            f"[    0.100000] uuid {uuid}\n"
            f"{guest.name} login:\n"
        )
        written = (boot * guest.boots).encode()
        return written[-most_bytes:] if most_bytes > 0 else b""

    def crash(self, uuid: str) -> None:
        """What a test does to a guest: it dies by itself."""
        self._guest(uuid)
        self._become(uuid, PowerState.CRASHED, "crashed")

    def exit_program(self, uuid: str, status: int, *, restarts: bool = False) -> None:
        """End a container's program for a test. With `restarts`, its restart policy starts it again."""
        guest = self._guest(uuid)
        guest.exits = Exits(
            restarts=guest.exits.restarts + restarts,
            last_status=status,
            failure=f"its program exited with status {status}" if status else "",
            is_restarting=restarts and status != 0,
        )
        if not restarts:
            self._become(uuid, PowerState.SHUTDOWN, "stopped")
        self._save()

    def starve(self, uuid: str, why: str = NO_SPACE) -> None:
        """What a test does to a guest: its disk finds no space, or fails."""
        self._become(uuid, PowerState.PAUSED, "paused", why)

    def stop_failing(self, uuid: str) -> None:
        """What a reset does to a guest, if it is there: its property makes nothing fail any more."""
        if uuid in self._all:
            self._all[uuid].fail = ""

    def _guest(self, uuid: str) -> FakeGuest:
        guest = self._all.get(uuid)
        if guest is None:
            raise InstanceNotFound(f"{self.host}: guest {uuid} was not found on this host")
        return guest

    def _work(self, stage: str, guest: FakeGuest) -> None:
        """Take the ordered time, or fail as ordered."""
        delay_s = float(CONF.fake.delays.get(stage, 0))
        if delay_s > 0:
            gevent.sleep(delay_s)
        self._fail_as_ordered(stage, guest)

    def _fail_as_ordered(self, stage: str, guest: FakeGuest) -> None:
        pattern = CONF.fake.fail.get(stage, "")
        if guest.fail == stage or (pattern and fnmatch.fnmatchcase(guest.name, pattern)):
            raise DriverError(
                f"{self.host}: {stage} {guest.domain}: simulated failure, requested by [fake] fail or the server "
                f"property {FAIL_KEY}"
            )

    def _work_in_running(self, stage: str, uuid: str) -> None:
        guest = self._guest(uuid)
        self._work(stage, guest)
        if guest.power not in (PowerState.RUNNING, PowerState.PAUSED):
            raise DriverError(f"{self.host}: {stage} {guest.domain}: the guest is not running: start it first")

    def _obey(self, uuid: str, guest: FakeGuest) -> None:
        if self._all.get(uuid) is guest and guest.power == PowerState.RUNNING:
            self._become(uuid, PowerState.SHUTDOWN, "stopped")

    def _become(self, uuid: str, power: PowerState, kind: str, reason: str = "", migration: str = "") -> None:
        guest = self._guest(uuid)
        if guest.power == power:
            return
        if power == PowerState.RUNNING and guest.power not in (PowerState.PAUSED, PowerState.SUSPENDED):
            guest.boots, guest.exits, guest.frozen, guest.mirrors = guest.boots + 1, Exits(), False, {}
        guest.power, guest.reason, guest.migration = power, reason, migration
        self._consoles.changed(uuid, power)
        self._save()
        self.on_event(GuestEvent(uuid=uuid, kind=kind))

    def _save(self) -> None:
        if not CONF.fake.persist:
            return
        try:
            atomic_file.write(self._file, msgspec.json.encode(self._all), sync=False)
        except OSError as error:
            raise DriverError(
                f"{self.host}: cannot save the simulated guests: {error}: free space, or set persist=false in [fake]"
            ) from error


class FakeMigration(LiveMigration):
    """The bytes of the disk's file travel, and an answer. As with libvirt, a source that gets no answer runs on."""

    streams = ("guest",)

    def __init__(self, driver: FakeDriver) -> None:
        self._driver = driver

    def send(self, sending: Sending) -> None:
        """It takes the delay of `migrate`, unless the guest is paused meanwhile."""
        driver, stream, uuid = self._driver, sending.streams["guest"], sending.instance.uuid
        guest, began = driver._guest(uuid), time.monotonic()
        power, total, delay_s = guest.power, guest.memory_mb << 20, float(CONF.fake.delays.get("migrate", 0))
        while (share := (time.monotonic() - began) / delay_s if delay_s else 1) < 1 and guest.power == power:
            sent = int(total * share)
            sending.monitor(MigrationProgress(memory_total=total, memory_processed=sent, memory_remaining=total - sent))
            gevent.sleep(MONITOR_S)
        driver._fail_as_ordered("migrate", guest)
        if guest.power not in (PowerState.RUNNING, PowerState.PAUSED):
            raise DriverError(f"{driver.host}: migrate {guest.domain}: the guest is no longer running")
        disk = sending.disk.read_bytes() if sending.mode.block and sending.disk.exists() else b""
        by_post_copy = guest.migration == "switched"
        stream.send(len(disk).to_bytes(8) + bytes([by_post_copy]) + disk)
        if not stream.recv():
            raise DriverError(f"{driver.host}: migrate {guest.domain}: the destination closed the connection")
        driver._become(uuid, PowerState.SHUTDOWN, "stopped", migration="sent")
        sending.off_here()
        if by_post_copy:
            stream.send(b"rest")
            stream.recv()

    def start_post_copy(self, uuid: str) -> bool:
        self._driver._become(uuid, PowerState.PAUSED, "paused", migration="switched")
        return True

    def outcome(self, uuid: str) -> SourceState:
        guest = self._driver._all.get(uuid)
        if guest is not None and guest.migration == "switched":
            self._driver.crash(uuid)
        if guest is None or guest.power == PowerState.CRASHED:
            return SourceState.LOST
        if guest.power == PowerState.SHUTDOWN:
            return SourceState.LEFT if guest.migration == "sent" else SourceState.STOPPED
        return SourceState.RUNS

    def make_disk(self, instance: Instance, disk: Path) -> None:
        """A fake disk has no file until something writes one."""

    def receive(self, receiving: Receiving, name: str, stream: End) -> None:
        driver, uuid, content = self._driver, receiving.instance.uuid, b""
        while len(content) < 9 + int.from_bytes(content[:8]):
            if not (piece := stream.recv()):
                return
            content += piece
        if receiving.mode.block:
            atomic_file.write(receiving.disk, content[9:], sync=False)
        driver._guest(uuid).boots = 1
        driver._become(uuid, PowerState.PAUSED, "paused", migration="partly" if content[8] else "held")
        stream.send(b"whole")
        if content[8] and stream.recv():
            driver._guest(uuid).migration = "held"
            driver._save()
            if receiving.may_run():
                self.resume(uuid, True)

    def is_whole(self, uuid: str) -> bool:
        return uuid in self._driver._all and self._driver._all[uuid].migration == "held"

    def lacks_memory(self, uuid: str) -> bool:
        return uuid in self._driver._all and self._driver._all[uuid].migration == "partly"

    def resume(self, uuid: str, run: bool) -> None:
        if self.is_whole(uuid) and run:
            self._driver.unpause(uuid)
        elif self.is_whole(uuid):
            self._driver._guest(uuid).migration = ""
            self._driver._save()


def _found(uuid: str, guest: FakeGuest) -> Found:
    return Found(
        uuid=uuid,
        power_state=PowerState(guest.power),
        generation=guest.generation,
        reason=guest.reason,
        disk_error=guest.reason in (NO_SPACE, DISK_FAILS),
        no_space=guest.reason == NO_SPACE,
        exits=Exits(failure="it crashed") if guest.power == PowerState.CRASHED else guest.exits,
    )
