"""Imports libvirt-python on first use, because it is an optional dependency."""

from __future__ import annotations

import json
from typing import Any

from nova0.objects.errors import DriverError


class _Library:
    """libvirt's Python module, imported when something of it is used: where it is not installed, the driver's class can
    still say what it needs."""

    def __getattr__(self, name: str) -> Any:
        import libvirt

        value = getattr(libvirt, name)
        setattr(self, name, value)
        return value


libvirt: Any = _Library()


def require_library(host: str) -> None:
    """Raises DriverError where it is not installed."""
    try:
        import libvirt  # noqa: F401
    except ImportError as error:
        raise DriverError(
            f"{host}: the libvirt driver cannot be loaded ({error}): install nova0[libvirt] and libvirt's library"
        ) from error


def can_pass_descriptors() -> bool:
    """Return whether `execute_qmp` accepts a descriptor, which needs libvirt 8.2."""
    import libvirt_qemu

    return hasattr(libvirt_qemu, "qemuMonitorCommandWithFiles")


def execute_qmp(domain: Any, command: str, arguments: dict[str, Any], descriptor: int | None = None) -> Any:
    """Send a command to a guest's QEMU from a native thread, and return its result. Raise DriverError."""
    import libvirt_qemu

    request = json.dumps({"execute": command, "arguments": arguments})
    if descriptor is None:
        answer = json.loads(libvirt_qemu.qemuMonitorCommand(domain, request, 0))
    else:
        answer = json.loads(libvirt_qemu.qemuMonitorCommandWithFiles(domain, request, [descriptor], 0)[0])
    if "error" in answer:
        raise DriverError(f"QEMU: {answer['error'].get('desc', answer['error'])}", refused=True)
    return answer["return"]
