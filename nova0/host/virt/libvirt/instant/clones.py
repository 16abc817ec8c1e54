"""Creates templates and starts clones. Both run as the server's own domain, with a temporary configuration."""

from __future__ import annotations

import logging
import os
import shutil
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any

from gevent import socket
from gevent.event import Event
from gevent.lock import RLock

from nova0.config import CONF
from nova0.host.disk import ownership
from nova0.host.virt.clones import GuestClones
from nova0.host.virt.driver import disk_name
from nova0.host.virt.libvirt import confinement, guest_xml
from nova0.host.virt.libvirt.domain import power
from nova0.host.virt.libvirt.domain.backup import OnDomain
from nova0.host.virt.libvirt.instant import device_state, domain_xml, handshake, requirements, root_disk, templates
from nova0.host.virt.libvirt.instant.requirements import CannotClone
from nova0.host.virt.libvirt.instant.spare_disks import SpareDisks
from nova0.host.virt.libvirt.library import libvirt
from nova0.host.virt.libvirt.migration import sockets
from nova0.host.virt.libvirt.migration.peer_to_peer import MEMORY as INCOMING_SOCKET
from nova0.host.virt.libvirt.migration.peer_to_peer import Hypervisor
from nova0.objects.errors import DriverError, InstanceNotFound
from nova0.objects.instance import Instance
from nova0.objects.instant import BOOTED_NOTE, CLONED_NOTE
from nova0.system import atomic_file
from nova0.system.crashpoints import crash_point
from nova0.system.threads import offload

LOG = logging.getLogger(__name__)
RETRY_AFTER_S = 600.0  # A template that has failed is not created again for this long.
CONNECT_TIMEOUT_S = 5.0
CHANNEL, MEMORY, STATE = "id", "mem", "out"  # apparmor.py has a rule for these suffixes of temporary files.
_FAILURES = (CannotClone, DriverError, OSError)

Check = Callable[[], None]


class DomainClones(GuestClones):
    def __init__(self, driver: Hypervisor) -> None:
        self._driver, self._host = driver, driver.host
        self._templates = templates.Templates(driver.state_dir)
        self._spare_disks = SpareDisks(driver.state_dir)
        self._held: dict[str, socket.socket] = {}  # The values are the identity channels of paused clones.
        self._transfers = driver.state_dir / "images" / "_transfers"
        self._booting: dict[str, Event] = {}  # Each event is set when the template with that key is done.
        self._failures: dict[str, tuple[float, str]] = {}  # Each template or spare has a monotonic time and a reason.
        self._changing = RLock()  # Cleaning must not see a template that is half stored.

    def prepare(self, instance: Instance, check: Check) -> None:
        if self.holds(instance.uuid):
            return
        self._drop_held(instance.uuid)
        try:
            key, definition = self._identify(instance)
        except _FAILURES:
            return
        while booting := self._booting.get(key):
            booting.wait(handshake.CHECK_INTERVAL_S)
            check()
        if self._templates.use(key) or self._recent_failure(key):
            return
        self._booting[key] = Event()
        try:
            self._create_template(instance, key, definition, check)
        except _FAILURES as error:
            self._failures[key] = time.monotonic(), self._reason(instance, error)
            self._destroy(instance.uuid)  # This raises if the template could not be stopped.
        finally:
            self._booting.pop(key).set()

    def start(self, instance: Instance, check: Check) -> bool:
        try:
            if self.holds(instance.uuid):
                self._start_held(instance, check)
            else:
                self._drop_held(instance.uuid)
                with self._template_for(instance) as (template, definition), self._attempt(instance.uuid):
                    self._confirm(instance, self._load_clone(instance.uuid, template, definition), check)
        except _FAILURES as error:
            self._give_up(instance, error)
            return False
        return True

    def hold(self, instance: Instance, check: Check) -> None:
        uuid = instance.uuid
        if self.holds(uuid) or self._recent_failure(uuid):
            return
        self.prepare(instance, check)
        try:
            with self._template_for(instance) as (template, definition), self._attempt(uuid):
                with self._changing:
                    offload(self._spare_disks.keep, uuid, self._disk(uuid), template / templates.DISK)
                self._held[uuid] = self._load_clone(uuid, template, definition)
        except _FAILURES as error:
            self._failures[uuid] = time.monotonic(), self._give_up(instance, error)

    def holds(self, uuid: str) -> bool:
        return uuid in self._held and bool(self._on_domain(uuid)(lambda domain: domain_xml.channel(domain.XMLDesc())))

    def forget(self, uuid: str) -> None:
        if channel := self._held.pop(uuid, None):
            channel.close()
        self._spare_disks.drop(uuid)

    def recover(self) -> None:
        for uuid in self._templates.interrupted():
            with suppress(InstanceNotFound):
                self._destroy(uuid)
                if not self._on_domain(uuid)(lambda domain: domain.isActive()):
                    self._note(uuid, BOOTED_NOTE + "its host's agent was restarted during the start")
            self._remove_temporary_files(uuid)
            self._templates.empty_disk(uuid).unlink(missing_ok=True)
        for uuid in self._spare_disks.servers():
            self._drop_held(uuid)
        self.clean()

    def clean(self) -> None:
        with self._changing:
            offload(self._templates.clean, CONF.instant.max_templates, CONF.instant.template_idle_time)
        self._failures = {key: failure for key, failure in self._failures.items() if self._recent_failure(key)}

    def disk_usage_mb(self) -> int:
        return offload(self._templates.disk_usage_mb)

    def _create_template(self, instance: Instance, key: str, definition: str, check: Check) -> None:
        uuid, owner, on_domain = instance.uuid, self._driver.owner(), self._on_domain(instance.uuid)
        memory = self._temporary(uuid, MEMORY)
        if shutil.disk_usage(self._driver.state_dir).free < instance.flavor.memory_mb << 20:
            raise CannotClone("its host has too little free disk space for a template")
        with self._attempt(uuid):
            owner.file(memory)
            with self._launch(uuid, partial(domain_xml.template, definition, memory)) as channel:
                on_domain(power.unpause)
                handshake.await_template(channel, CONF.instant.template_timeout, check)
                state = device_state.save(on_domain, self._temporary(uuid, STATE), owner)
                on_domain(power.cut)
            with self._changing:
                offload(self._templates.add, key, memory, self._disk(uuid), state)
            self._reset(uuid)
        self.clean()

    @contextmanager
    def _template_for(self, instance: Instance) -> Iterator[tuple[Path, str]]:
        """Yield the directory of a stopped server's template, and the server's definition. Raise CannotClone."""
        key, definition = self._identify(instance)
        if (template := self._templates.use(key)) is None:
            raise CannotClone(self._recent_failure(key) or "its template was deleted before it started")
        try:
            yield template, definition
        except _FAILURES:
            offload(self._templates.discard, key)  # It may be damaged, so the next server creates a new one.
            raise

    def _load_clone(self, uuid: str, template: Path, definition: str) -> socket.socket:
        """Start a server's domain as a paused clone, and return its identity channel."""
        owner, memory = self._driver.owner(), self._temporary(uuid, MEMORY)

        def copy_files() -> bytes:
            root_disk.copy(template / templates.DISK, self._disk(uuid), owner)
            os.link(template / templates.MEMORY, memory)
            return (template / templates.STATE).read_bytes()

        state = offload(copy_files)
        self._note(uuid, CLONED_NOTE)
        version = self._on_domain(uuid)(lambda domain: domain.connect().getVersion())
        with ExitStack() as on_failure:
            xml_for = partial(domain_xml.clone, definition, memory, hypervisor_version=version)
            channel = on_failure.enter_context(self._launch(uuid, xml_for))
            memory.unlink()  # No other QEMU can reach the file without this name.
            device_state.load(self._on_domain(uuid), self._directory(uuid) / INCOMING_SOCKET, owner, state)
            on_failure.pop_all()
        return channel

    def _confirm(self, instance: Instance, channel: socket.socket, check: Check) -> None:
        """Resume a paused clone, give it its identity, and connect it to its networks. This closes the channel."""
        on_domain = self._on_domain(instance.uuid)
        with channel:
            on_domain(power.unpause)
            crash_point("host.instant.resumed")
            handshake.reseed(channel, instance, CONF.instant.confirmation_timeout, check)
            on_domain(_release)

    def _start_held(self, instance: Instance, check: Check) -> None:
        with self._attempt(instance.uuid, self._spare_disks.find(instance.uuid)):
            self._spare_disks.drop(instance.uuid)
            self._confirm(instance, self._held.pop(instance.uuid), check)

    def _drop_held(self, uuid: str) -> None:
        """Destroy what is left of a spare's paused clone, and give the spare its empty disk back."""

        def stop(domain: Any) -> bool:
            is_unused = not domain.isActive() or domain_xml.channel(domain.XMLDesc()) is not None
            if is_unused:
                power.cut(domain)
            return is_unused

        try:
            if self._spare_disks.find(uuid) and self._on_domain(uuid)(stop):
                offload(self._spare_disks.restore, uuid, self._disk(uuid), self._driver.owner())
                self._note(uuid, "")
        except (InstanceNotFound, OSError) as error:
            LOG.warning("%s: cannot empty the disk of the spare %s: %s", self._host, uuid, error)
        self.forget(uuid)

    def _give_up(self, instance: Instance, error: Exception) -> str:
        """Leave a server ready for a normal boot, write the reason to its console log, and return the reason."""
        self._destroy(instance.uuid)  # This raises if the clone could not be stopped.
        self.forget(instance.uuid)
        reason = self._reason(instance, error)
        self._note(instance.uuid, BOOTED_NOTE + reason)
        return reason

    @contextmanager
    def _attempt(self, uuid: str, empty_disk: Path | None = None) -> Iterator[None]:
        """Run a template or a clone. If the body fails, destroy the guest and discard everything that it wrote."""
        ownership.passage(self._transfers)
        self._remove_temporary_files(uuid)
        with self._changing:
            offload(self._templates.keep_empty_disk, uuid, empty_disk or self._disk(uuid))
        try:
            yield
        except BaseException:
            self._on_domain(uuid)(power.cut)
            self._reset(uuid)
            self._templates.empty_disk(uuid).unlink(missing_ok=True)
            raise
        else:
            self._templates.empty_disk(uuid).unlink(missing_ok=True)
        finally:
            self._remove_temporary_files(uuid)

    def _launch(self, uuid: str, xml_for: Callable[[Path], str]) -> socket.socket:
        """Start the server's domain paused with a temporary configuration, and return its identity channel."""
        path = self._temporary(uuid, CHANNEL)
        xml = xml_for(path)

        def create(domain: Any) -> None:
            confinement.bound(domain.connect().createXML(xml, libvirt.VIR_DOMAIN_START_PAUSED))
            ownership.close_socket(self._directory(uuid) / guest_xml.SCREEN)

        with sockets.listen(path, self._driver.owner()) as listener:
            self._on_domain(uuid)(create)
            listener.settimeout(CONNECT_TIMEOUT_S)
            return listener.accept()[0]

    def _destroy(self, uuid: str) -> None:
        """Destroy a server's guest if it is a template or an unconfirmed clone."""
        on_domain = self._on_domain(uuid)
        if on_domain(lambda domain: domain_xml.channel(domain.XMLDesc())):
            on_domain(power.cut)
            try:
                self._reset(uuid)
            except OSError as error:  # The disk still boots, and a guest creates no keys before its reseed.
                LOG.warning("%s: cannot empty the disk of server %s: %s", self._host, uuid, error)

    def _reset(self, uuid: str) -> None:
        offload(root_disk.copy, self._templates.empty_disk(uuid), self._disk(uuid), self._driver.owner())
        self._note(uuid, "")

    def _identify(self, instance: Instance) -> tuple[str, str]:
        """Return the key of a stopped server's template, and the server's definition. Raise CannotClone."""
        requirements.check(instance)

        def read(domain: Any) -> tuple[str, int]:
            if domain.isActive() or domain.hasManagedSaveImage():
                raise CannotClone("it has already been started")
            return domain.XMLDesc(libvirt.VIR_DOMAIN_XML_SECURE), domain.connect().getVersion()

        definition, version = self._on_domain(instance.uuid)(read)
        offload(root_disk.check_unwritten, self._disk(instance.uuid))
        return domain_xml.template_key(instance, definition, version), definition

    def _recent_failure(self, key: str) -> str:
        failed_at, reason = self._failures.get(key, (0.0, ""))
        return reason if time.monotonic() - failed_at < RETRY_AFTER_S else ""

    def _reason(self, instance: Instance, error: Exception) -> str:
        """Log a failure and return the reason for the user, which names no host and no path."""
        if isinstance(error, CannotClone):
            LOG.info("%s: server %s boots normally, because %s", self._host, instance.uuid, error)
            return str(error)
        LOG.warning("%s: server %s boots normally, because cloning failed: %s", self._host, instance.uuid, error)
        return "cloning failed on its host: an administrator can find the error in the host's log"

    def _note(self, uuid: str, line: str) -> None:
        """Replace the console log of a stopped guest with one line, or empty it."""

        def write() -> None:
            with atomic_file.writing(self._directory(uuid) / guest_xml.CONSOLE_LOG, sync=False) as log:
                self._driver.owner().descriptor(log.fileno())
                log.write(f"{line}\n".encode() if line else b"")

        try:
            offload(write)
        except OSError as error:
            LOG.warning("%s: cannot write the console log of server %s: %s", self._host, uuid, error)

    def _remove_temporary_files(self, uuid: str) -> None:
        for suffix in (CHANNEL, MEMORY, STATE):
            self._temporary(uuid, suffix).unlink(missing_ok=True)

    def _temporary(self, uuid: str, suffix: str) -> Path:
        return self._transfers / f"{uuid}-{suffix}"

    def _directory(self, uuid: str) -> Path:
        return self._driver.state_dir / "instances" / uuid

    def _disk(self, uuid: str) -> Path:
        return self._directory(uuid) / disk_name("")

    def _on_domain(self, uuid: str) -> OnDomain:
        return partial(self._driver.on_guest, "cloning", uuid)


def _release(domain: Any) -> None:
    """Raise the links of a confirmed clone, which it inherited as down, and unplug its identity channel."""
    running = domain.XMLDesc()
    for alias in domain_xml.nic_aliases(running):
        device_state.execute(domain, "set_link", name=alias, up=True)
    domain.detachDeviceFlags(domain_xml.channel(running), libvirt.VIR_DOMAIN_AFFECT_LIVE)
    if domain_xml.channel(domain.XMLDesc()):
        raise DriverError("QEMU did not unplug the identity channel")
