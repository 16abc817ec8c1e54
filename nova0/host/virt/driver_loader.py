"""Loads the virt drivers that `compute_driver` lists, by entry point (`nova0.drivers`) or `package.module:Class`."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from nova0.drivers import loader
from nova0.host.virt import compat
from nova0.host.virt.driver import Driver
from nova0.objects.errors import DriverError

GROUP = "nova0.drivers"
# Nova has or had these drivers. nova0 does not, because they cannot be tested without their hypervisors.
_ABSENT = {"xenapi": "XenAPI", "hyperv": "Hyper-V", "hyper-v": "Hyper-V"}


def settled(name: str) -> str:
    """Return the value of `compute_driver` with libvirt in place of auto."""
    return ",".join("libvirt" if one == "auto" else one for one in map(str.strip, name.split(",")))


def find(name: str, host: str) -> type[Driver]:
    """The driver's class. Raises DriverError with the names there are."""
    try:
        kinds = [_load(one) for one in settled(name).split(",")]
        if len(kinds) == 1:
            return kinds[0]
        from nova0.host.virt.combined import combine

        return combine(kinds)
    except DriverError as error:
        raise DriverError(f"{host}: compute_driver={name}: {error.message}") from error


def _load(name: str) -> type[Driver]:
    names = sorted({point.name for point in loader.offered(GROUP)})
    if name not in names and ":" not in name and (product := _ABSENT.get(name.lower().partition(".")[0])):
        raise DriverError(
            f"nova0 has no {product} driver: use {', '.join(names)}, or write one (docs/how-to/write-a-driver.md)"
        )
    return loader.load(GROUP, name, Driver)  # type: ignore[type-abstract]


def load_driver(
    name: str, host: str, cluster_id: str, state_dir: Path, *, address: str = "", tunnel_address: str = ""
) -> tuple[Driver, list[str]]:
    """The opened driver and its notes for people. Raises DriverError naming the remedy for a name that
    is unknown, a class that is no Driver, or a driver that does not open; nothing is tried in its place."""
    with _or_fake(name):
        kind = find(name, host)
        driver = compat.construct(kind, host, cluster_id, state_dir, address=address, tunnel_address=tunnel_address)
        return driver, driver.open()


def check(name: str, host: str, state_dir: Path) -> Driver:
    """Look whether that driver can be opened here: returns it unopened. Raises DriverError as `load_driver` would."""
    with _or_fake(name):
        driver = find(name, host)(host, "", state_dir)
        driver.check()
        return driver


@contextmanager
def _or_fake(name: str) -> Iterator[None]:
    """Who chose no driver hears that there is one which needs nothing."""
    try:
        yield
    except DriverError as error:
        if name != "auto":
            raise
        hint = "or set compute_driver=fake (--fake) to try nova0 without guests"
        raise DriverError(f"{error.message}; {hint}") from error
