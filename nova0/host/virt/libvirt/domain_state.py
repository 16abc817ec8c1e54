"""libvirt's states of a domain: the power state each is shown as, and why one is in it unasked."""

from __future__ import annotations

import re
from collections.abc import Callable
from pathlib import Path
from typing import Any

from nova0.host.virt.libvirt import console_log, guest_xml
from nova0.host.virt.libvirt.library import libvirt
from nova0.objects.states import PowerState

POWER = {
    0: PowerState.NOSTATE,  # VIR_DOMAIN_NOSTATE
    1: PowerState.RUNNING,
    2: PowerState.RUNNING,  # BLOCKED on a resource: Xen's way to say it idles
    3: PowerState.PAUSED,
    4: PowerState.SHUTDOWN,  # shutting down; may still run
    5: PowerState.SHUTDOWN,  # SHUTOFF
    6: PowerState.CRASHED,
    7: PowerState.SUSPENDED,  # PMSUSPENDED
}
STOPPED = (5, 6)  # states in which a domain has no process
LAST_BYTES = 16384  # of a console, in which a kernel's last words are
RESTARTED = b"\r\nnova0: the server is started again after a kernel panic\r\n"
_PANIC = re.compile(r"Kernel panic - not syncing: ([^\r\n]{1,200})")
_WATCHDOG = "the guest's watchdog expired: check the console with `nova0 log {uuid}`, then reboot the server"
_FAILED = "QEMU exited unexpectedly or was killed: see the host's libvirtd log, then start the server again"


def power_state(state: int) -> PowerState:
    """A state of a newer libvirt that is unknown here says nothing: NOSTATE."""
    return POWER.get(state, PowerState.NOSTATE)


def reason(domain: Any, state: int, why: int, console: Callable[[], bytes]) -> tuple[str, bool]:
    """The reason, "" where there is none, and whether it is that a disk found no room. `console`: its last words. On
    a real thread."""
    if state == libvirt.VIR_DOMAIN_PAUSED:
        if why == libvirt.VIR_DOMAIN_PAUSED_IOERROR:
            return _io_error(domain)
        if why == libvirt.VIR_DOMAIN_PAUSED_WATCHDOG:
            return _WATCHDOG.format(uuid=domain.UUIDString()), False
        return (_panic(domain, console()) if why == libvirt.VIR_DOMAIN_PAUSED_CRASHED else ""), False
    if state == libvirt.VIR_DOMAIN_CRASHED:
        return _panic(domain, console()), False
    if state == libvirt.VIR_DOMAIN_SHUTOFF and why == libvirt.VIR_DOMAIN_SHUTOFF_CRASHED:
        console_text = console().rpartition(RESTARTED)[2]  # libvirt says the same of a QEMU that was killed
        return (
            _panic(domain, console_text) if _PANIC.search(console_text.decode(errors="replace")) else _FAILED
        ), False
    return (_FAILED if state == libvirt.VIR_DOMAIN_SHUTOFF and why == libvirt.VIR_DOMAIN_SHUTOFF_FAILED else ""), False


def failure(reason: str, uuid: str) -> str:
    """Return the failure of a guest that `reason` has explained with something other than a disk error."""
    others = {
        "": "",
        _FAILED: "QEMU exited unexpectedly or was killed",
        _WATCHDOG.format(uuid=uuid): "its watchdog expired",
    }
    return others.get(reason, "its kernel panicked")


def note_start(log: Path) -> None:
    """Separate the panic of an earlier boot from the next one, whose QEMU may be killed instead."""
    if _PANIC.search(console_log.tail(log, LAST_BYTES).rpartition(RESTARTED)[2].decode(errors="replace")):
        console_log.append(log, RESTARTED)


def _panic(domain: Any, console: bytes) -> str:
    reasons = _PANIC.findall(console.decode(errors="replace"))
    words = f" ({reasons[-1].strip()})" if reasons else ""
    advice = f"check the console with `nova0 log {domain.UUIDString()}`, then start the server again"
    return f"the guest's kernel panicked{words}: {advice}"


def _io_error(domain: Any) -> tuple[str, bool]:
    try:
        errors: dict[str, int] = domain.diskErrors()
        volumes = guest_xml.volumes(domain.XMLDesc()).values()
    except libvirt.libvirtError:  # it stopped meanwhile, or its monitor is busy
        errors, volumes = {}, {}.values()
    for disk in volumes:
        if error := errors.get(disk.findall("target")[0].attrib["dev"]):
            why = "ran out of space" if error == libvirt.VIR_DOMAIN_DISK_ERROR_NO_SPACE else "failed or is unreachable"
            return f"paused because volume {disk.findtext('serial')} {why}; nova0 retries every few minutes", False
    disks = ", ".join(sorted(errors)) or "its disk"
    if libvirt.VIR_DOMAIN_DISK_ERROR_NO_SPACE in errors.values():
        return (
            f"paused because there is no space for {disks}: free space on this host, and the guest resumes "
            "automatically",
            True,
        )
    return f"paused by an I/O error on {disks}: see this host's kernel log; nova0 retries every few minutes", False
