"""Which pools this host has: the option `volume_backends`, whose drivers are entry points `nova0.volume_drivers`."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

import msgspec
from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.drivers import loader
from nova0.drivers.findings import Finding, Look, refusal
from nova0.host.volumes.driver import Machine, VolumeDriver
from nova0.objects.errors import DriverError
from nova0.objects.fields import PathPart
from nova0.objects.host import MOST_POOLS

GROUP = "nova0.volume_drivers"

declare(
    [
        cfg.ListOpt(
            "volume_backends",
            default=["auto"],
            help="Volume pools on this host, each as NAME:DRIVER or NAME:DRIVER:ARGUMENT, e.g. ssd:file:/mnt/ssd, "
            "thin:lvm:VOLUME_GROUP/THIN_POOL, nas:iscsi:/PATH/TO/SETTINGS, or NAME:rbd:POOL[:CONF[:USER]] for Ceph. "
            "auto means file:file (stored under state_path), or fake:fake with the fake driver, or no pool if the "
            "drivers support no volumes. If empty, the host has no pools.",
        ),
    ]
)


@dataclass(frozen=True)
class Backend:
    name: str
    kind: type[VolumeDriver]
    argument: str

    def driver(self, machine: Machine) -> VolumeDriver:
        """Unopened. Raises DriverError."""
        try:
            return self.kind(self.name, self.argument, machine)
        except ValueError as error:
            raise DriverError(f"{machine.host}: volume_backends: {self.name}: {error}") from error


def backends(host: str, entries: Sequence[str], simulated: bool) -> list[Backend]:
    """`simulated`: this host's guests are. Raises DriverError naming the entry that is wrong."""
    found: dict[str, Backend] = {}
    for entry in filter(None, entries):
        if entry == "auto":
            entry = "fake:fake" if simulated else "file:file"
        name, _, rest = entry.partition(":")
        driver, _, argument = rest.partition(":")
        try:
            if not driver or name in found or len(found) == MOST_POOLS:
                raise DriverError(f"expected at most {MOST_POOLS} NAME:DRIVER entries with unique names")
            kind = loader.load(GROUP, driver, VolumeDriver)  # type: ignore[type-abstract]
            found[name] = Backend(msgspec.convert(name, PathPart), kind, argument)
        except msgspec.ValidationError:
            raise DriverError(
                f"{host}: volume_backends: {entry}: the name must consist of letters, digits and ._-"
            ) from None
        except DriverError as error:
            raise DriverError(f"{host}: volume_backends: {entry}: {error.message}") from error
    return list(found.values())


def findings(host: str, simulated: bool, look: Look) -> list[Finding]:
    """For `nova0 doctor`: what this machine lacks for its pools."""
    try:
        found = backends(host, CONF.volume_backends, simulated)
    except DriverError as error:
        return [refusal("volumes", error.message)]
    return list(dict.fromkeys(finding for one in found for finding in one.kind.findings(one.argument, look)))


def directories() -> list[str]:
    """Return the directories of the file pools that are outside the state directory."""
    return [f"{entry.split(':', 2)[2]}/nova0-volumes" for entry in CONF.volume_backends if ":file:" in entry]
