"""Imports libvirt-python on first use, because it is an optional dependency."""

from __future__ import annotations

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
