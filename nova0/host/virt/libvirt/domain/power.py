"""Changes of a domain's power. Each leaves alone a domain that is as wanted."""

from __future__ import annotations

from typing import Any

from nova0.host.virt.libvirt import confinement
from nova0.host.virt.libvirt.domain import clone_memory, interfaces
from nova0.host.virt.libvirt.domain_state import STOPPED
from nova0.host.virt.libvirt.library import libvirt
from nova0.objects.errors import DriverError


def start(domain: Any) -> None:
    """From its saved memory, where it has some."""
    state = domain.state()[0]
    if state in STOPPED:
        clone_memory.detach_saved_guest(domain)
        confinement.remove_saved_limit(domain)
        domain.create()
        confinement.bound(domain)
    elif state == libvirt.VIR_DOMAIN_PMSUSPENDED:
        domain.pMWakeup()


def shut_down(domain: Any) -> None:
    if domain.state()[0] not in STOPPED:
        domain.shutdownFlags(libvirt.VIR_DOMAIN_SHUTDOWN_ACPI_POWER_BTN)


def cut(domain: Any) -> None:
    """Its memory is lost, also what was saved of it."""
    if domain.state()[0] not in STOPPED:
        try:
            domain.destroy()
        except libvirt.libvirtError as error:
            if error.get_error_code() != libvirt.VIR_ERR_OPERATION_INVALID:  # it stopped by itself meanwhile
                raise
    if domain.hasManagedSaveImage():
        domain.managedSaveRemove()


def pause(domain: Any) -> None:
    if domain.state()[0] != libvirt.VIR_DOMAIN_PAUSED:
        domain.suspend()


def unpause(domain: Any) -> None:
    if domain.state()[0] != libvirt.VIR_DOMAIN_RUNNING:
        domain.resume()


def suspend(domain: Any) -> None:
    if interfaces.not_released(domain):  # it could not be resumed: the tap is gone
        raise DriverError("the guest has not released a detached interface: reboot it first")
    if domain.isActive() or not domain.hasManagedSaveImage():
        domain.managedSave()
