"""Has libvirt check the definition that a new server would get on this host. Nothing is defined or started."""

from __future__ import annotations

import contextlib
import importlib.util
import os
import uuid
from functools import partial
from typing import Any

import gevent
from msgspec.structs import replace

from nova0.drivers.findings import BLOCKS, OK, WARNING, Finding, Look, refusal
from nova0.host.virt.driver import GuestDisks
from nova0.host.virt.libvirt import capacity, connection, guest_xml, uefi
from nova0.host.virt.libvirt.domain import hardware
from nova0.host.virt.libvirt.library import libvirt
from nova0.host.virt.libvirt.own_daemon import OwnDaemon
from nova0.objects.errors import DriverError
from nova0.objects.flavor import Flavor
from nova0.objects.instance import GuestCpu, Instance
from nova0.system import threads

SUBJECT = "guest definition"
TIMEOUT_S = 30.0  # libvirt probes QEMU for about 8 s if it has no cached capabilities.
_REMEDY = "if the error names the CPU, set cpu_mode = host-passthrough in [libvirt]; otherwise see libvirt's log"


def check(look: Look, configured_uri: str, virt_type: str, *, kvm_works: bool) -> list[Finding]:
    """Return libvirt's verdict, or nothing if no libvirtd is running that this user may connect to."""
    uri = _running_libvirt(look, configured_uri)
    if uri is None or not importlib.util.find_spec("libvirt"):
        return []
    libvirt.registerErrorHandler(lambda context, error: None, None)  # Errors are raised, so do not print them too.
    reason = f"libvirt did not answer within {TIMEOUT_S:g} s"
    try:
        with gevent.Timeout(TIMEOUT_S, False):
            return [threads.apart(partial(_connect_and_check, look, uri, virt_type, kvm_works))]
    except libvirt.libvirtError as error:
        reason = str(error)
    except DriverError as error:
        return [refusal(SUBJECT, error.message)]
    return [Finding(SUBJECT, WARNING, f"not checked: {reason}", "check that libvirtd works, and see its log")]


def _running_libvirt(look: Look, configured_uri: str) -> str | None:
    if configured_uri not in ("", connection.OWN):
        return configured_uri
    own = OwnDaemon("", look.state_path)
    if own.pid() is not None:
        return own.uri if os.access(own.socket, os.W_OK) else None
    sockets = [] if configured_uri else [look.root / path.lstrip("/") for path in connection.SYSTEM_SOCKETS]
    return next((f"qemu+unix:///system?socket={path}" for path in sockets if os.access(path, os.W_OK)), None)


def _connect_and_check(look: Look, uri: str, virt_type: str, kvm_works: bool) -> Finding:
    with contextlib.closing(libvirt.open(uri)) as conn:
        host = _capabilities(conn, virt_type, kvm_works)
        server = _sample_server(host)
        disks = GuestDisks(directory=look.state_path / "instances" / server.uuid, base=None, base_format="raw")
        cpu = host.hardware.cpu_for(server).model or host.hardware.cpu_mode
        try:
            conn.domainXMLToNative("qemu-argv", guest_xml.guest_xml(server, disks, host))
        except libvirt.libvirtError as error:
            return Finding(SUBJECT, BLOCKS, f"libvirt refuses it ({host.virt_type}, CPU {cpu}): {error}", _REMEDY)
        return Finding(SUBJECT, OK, f"libvirt accepts it ({host.virt_type}, CPU {cpu})")


def _capabilities(conn: Any, virt_type: str, kvm_works: bool) -> guest_xml.HostCapabilities:
    arch = conn.getInfo()[0]
    if (emulator := capacity.emulator(conn, arch)) is None:
        raise DriverError(f"libvirt has no emulator for {arch}: install QEMU and restart libvirtd")
    if virt_type == "auto":
        virt_type = "kvm" if kvm_works and capacity.offers_kvm(conn, arch) else "qemu"
    return guest_xml.HostCapabilities(
        cluster_id="doctor",
        virt_type=virt_type,
        emulator=emulator,
        arch=arch,
        hardware=hardware.read(conn, emulator, arch, virt_type),
        firmwares=uefi.installed(arch),
    )


def _sample_server(host: guest_xml.HostCapabilities) -> Instance:
    """Return a server with the best CPU of this host. It has no NIC, because libvirt would create a tap for one."""
    flavor = Flavor(flavor_id="doctor", name="doctor", vcpus=1, memory_mb=512, root_gb=1)
    server = Instance(
        uuid=str(uuid.uuid4()), generation=1, name="doctor", hostname="doctor", project_id="", user_id="", flavor=flavor
    )
    offered = host.hardware
    if offered.cpu_mode == "baseline" and offered.cpu_models:
        return replace(server, cpu=GuestCpu(model=offered.cpu_models[0], features=offered.cpu_features))
    return replace(server, cpu=offered.emulated_cpu)
