"""Implements the part of the driver contract that is the same for each hypervisor behind libvirt."""

from __future__ import annotations

import json
import shutil
from abc import abstractmethod
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any, TypeVar

from gevent.lock import BoundedSemaphore

from nova0.host.disk import copies, file_server, ownership
from nova0.host.disk.ownership import Owner
from nova0.host.virt.driver import Driver, Found
from nova0.host.virt.libvirt import (
    console_log,
    guest_xml,
)
from nova0.host.virt.libvirt.connection import Connection
from nova0.host.virt.libvirt.domain import (
    interfaces,
    lookup,
    power,
)
from nova0.host.virt.libvirt.domain.monitor import HiddenPauses
from nova0.host.virt.libvirt.domain_state import STOPPED
from nova0.host.virt.libvirt.events import Events
from nova0.objects.errors import DriverError, ImageUnusable, InstanceNotFound, NoSpace
from nova0.objects.host import Trouble
from nova0.objects.instance import Instance
from nova0.objects.network.topology import Port
from nova0.system import threads

T = TypeVar("T")


class DomainDriver(Driver):
    """The base of the QEMU and Xen drivers. A guest is a libvirt domain with the server's UUID."""

    connection: Connection  # The subclass creates it, with `_subscribe` as its callback.

    def __init__(
        self, host: str, cluster_id: str, state_dir: Path, *, address: str = "", tunnel_address: str = ""
    ) -> None:
        super().__init__(host, cluster_id, state_dir, address=address, tunnel_address=tunnel_address)
        self._slow = BoundedSemaphore(3)  # for calls that a guest can drag out: libvirtd takes five at a time
        self._owner = ownership.ours()
        self._ours: set[str] = set()  # uuids seen as ours; which of libvirt's events are for us
        self._events: Events | None = None
        self._pauses = HiddenPauses()

    @abstractmethod
    def _undefine(self, domain: Any) -> None:
        """Delete a stopped domain and its files outside the guest's directory. This runs on a native thread."""

    @abstractmethod
    def _export_running(self, instance: Instance, disk: Path, target: Path, check: Callable[[], None]) -> None:
        """Implement `export_disk` for a running guest."""

    def close(self) -> None:
        self.connection.close()
        if self._events is not None:
            self._events.close()
            self._events = None

    def cut_power(self, uuid: str) -> None:
        self.on_guest("powering off", uuid, power.cut)

    def reset(self, uuid: str) -> None:
        self.cut_power(uuid)
        self.start(uuid)

    def pause(self, uuid: str) -> None:
        self._change_power("pausing", uuid, power.pause)

    def unpause(self, uuid: str) -> None:
        self._change_power("unpausing", uuid, power.unpause)

    def _change_power(self, doing: str, uuid: str, change: Callable[[Any], None]) -> None:
        with self._pauses.locks.hold(uuid):
            self.on_guest(doing, uuid, change)

    def export_disk(self, instance: Instance, disk: Path, target: Path, check: Callable[[], None]) -> None:
        on_domain = partial(self.on_guest, "copying the disk of", instance.uuid)
        with self._errors_of(f"copying the disk of guest {instance.uuid}"):
            if on_domain(lambda domain: domain.isActive()):
                self._export_running(instance, disk, target, check)
            else:
                file_server.call(Path.stat, disk)  # one that is gone is not made
                self._owner.file(disk)
                copies.flatten(disk, target, self._owner, check)

    def copy_bytes(self, instance: Instance, disk: Path) -> int:
        file_server.call(Path.stat, disk)  # A missing disk must not be created.
        self._owner.file(disk)
        with copies.QemuImg(self._owner) as qemu_img:
            return qemu_img.measure(["-U", f"json:{json.dumps(qemu_img.chain(disk))}"])

    def remove(self, uuid: str) -> None:
        def work(conn: Any) -> str | None:
            domain = lookup.by_uuid(conn, uuid)
            about = self._about(domain) if domain is not None else None
            if domain is None or about is None:
                return None
            power.cut(domain)
            self._undefine(domain)
            return about.get("directory")

        directory = self._call(f"removing guest {uuid}", work)
        for path in {Path(directory or self._directory(uuid)), self._directory(uuid)}:
            if path.name == uuid:  # never anything but a directory that is one guest's
                threads.offload(shutil.rmtree, path, ignore_errors=True)
        self._ours.discard(uuid)

    def grow_disk(self, copy: Path, size_gb: int) -> None:
        with self._errors_of("importing a disk"):
            copies.grow(copy, size_gb, self._owner)

    def detach_interface(self, uuid: str, port: Port) -> None:
        self.on_guest("detaching an interface from", uuid, lambda domain: interfaces.detach(domain, port.mac))

    def troubles(self) -> list[Trouble]:
        return self.connection.troubles()

    def find(self, uuid: str) -> Found | None:
        def work(conn: Any) -> Found | None:
            domain = lookup.by_uuid(conn, uuid)
            return self._found(domain) if domain is not None else None

        return self._call(f"looking for guest {uuid}", work)

    def found(self) -> list[Found]:
        every = self._call("listing guests", lambda conn: [self._found(domain) for domain in conn.listAllDomains()])
        ours = [guest for guest in every if guest is not None]
        self._ours.update(guest.uuid for guest in ours)
        return ours

    def console_log(self, uuid: str, most_bytes: int) -> bytes:
        about: dict[str, str] = self.on_guest("reading the console of", uuid, lambda domain: self._about(domain) or {})
        directory = Path(about.get("directory") or self._directory(uuid))
        return threads.offload(console_log.tail, directory / guest_xml.CONSOLE_LOG, most_bytes)

    def owner(self) -> Owner:
        return self._owner

    def _directory(self, uuid: str) -> Path:
        return self.state_dir / "instances" / uuid

    def _subscribe(self, conn: Any) -> None:
        if self._events is not None:
            self._events.subscribe(conn)

    def _call(self, step: str, work: Callable[[Any], T], *, read_only: bool = False) -> T:
        with self._errors_of(step):
            return (self.connection.read if read_only else self.connection.call)(step, work)

    @contextmanager
    def _errors_of(self, step: str) -> Iterator[None]:
        """Give host and step to errors that have none."""
        try:
            yield
        except (DriverError, ImageUnusable, NoSpace) as error:
            if error.message.startswith(f"{self.host}: "):
                raise
            raise type(error)(f"{self.host}: {step}: {error.message}", **error.data) from error

    def on_guest(self, doing: str, uuid: str, work: Callable[[Any], T], *, read_only: bool = False) -> T:
        """`work(domain)` on a real thread, if the guest is there and ours."""

        def find_and_work(conn: Any) -> T:
            domain = lookup.by_uuid(conn, uuid)
            if domain is None or self._about(domain) is None:
                raise InstanceNotFound(f"{self.host}: {doing} guest {uuid}: the guest was not found on this host")
            return work(domain)

        return self._call(f"{doing} guest {uuid}", find_and_work, read_only=read_only)

    def _about(self, domain: Any) -> dict[str, str] | None:
        return lookup.about(domain, self.cluster_id)

    def _found(self, domain: Any) -> Found | None:
        find = partial(lookup.found, domain, self.cluster_id, self.state_dir / "instances")
        return self._pauses.mask(domain.UUIDString(), find)

    def _is_running(self, step: str, uuid: str) -> bool:
        """Return whether a guest exists and is not stopped. Raise DriverError if it belongs to another cluster."""
        known = self._call(step, lambda conn: lookup.by_uuid(conn, uuid))
        if known is None:
            return False
        if self._call(step, lambda conn: self._about(known)) is None:
            raise DriverError(f"{self.host}: {step}: libvirt has a guest {uuid} that does not belong to this cluster")
        return self._call(step, lambda conn: known.state()[0]) not in STOPPED
