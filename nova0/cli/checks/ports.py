"""List the ports at which other machines of the cloud must reach this one, and report nonstandard ones."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from nova0.drivers.findings import OK, Finding, Look
from nova0.mesh.settings import STANDARD_PORTS
from nova0.mesh.transport.addresses import remembered_ports

MDNS_PORT = 5353


class Range(NamedTuple):
    protocol: str  # tcp or udp
    first: int
    last: int

    def numbers(self, separator: str = "-") -> str:
        return str(self.first) if self.first == self.last else f"{self.first}{separator}{self.last}"


STANDARD = Range("tcp", STANDARD_PORTS[0], STANDARD_PORTS[-1])


def check(look: Look) -> list[Finding]:
    if not look.networks or not mesh_ports(look):
        return []
    found = f"within the standard range {listed([STANDARD])}"
    if others := _nonstandard(look):
        found = (
            f"outside the standard range {STANDARD.numbers()}: {listed(others)}; the standard ports were taken, or "
            "an option or an earlier version chose these; nova0 keeps them"
        )
    return [Finding("mesh ports", OK, found)]


def _nonstandard(look: Look) -> list[Range]:
    return [Range("tcp", port, port) for port in mesh_ports(look) if port not in STANDARD_PORTS]


def listed(ranges: Iterable[Range]) -> str:
    return ", ".join(f"{one.numbers()}/{one.protocol}" for one in ranges)


def mesh_ports(look: Look) -> list[int]:
    """Return the ports on which this machine's controller and host listened when they last started."""
    try:
        used = [port for name in ("controller", "host") for port in remembered_ports(look.state_path / "mesh", name)]
    except PermissionError:
        return []
    return sorted(filter(None, used))


def needed(look: Look) -> list[Range]:
    """Return the ports for the mesh, mDNS, tunnels, volumes and host features. The operator opens all other ports."""
    from nova0.config import CONF
    from nova0.host.features import specs
    from nova0.host.network.firewall.packets import VXLAN_PORT
    from nova0.host.network.wireguard import underlay  # noqa: F401  (these two declare the options that are read here)
    from nova0.host.volumes import serving  # noqa: F401

    tunnel = CONF.underlay_port if CONF.encrypt_underlay else VXLAN_PORT
    return [
        STANDARD,
        *_nonstandard(look),
        Range("tcp", min(CONF.volume_ports), max(CONF.volume_ports)),
        Range("udp", tunnel, tunnel),
        Range("udp", MDNS_PORT, MDNS_PORT),
        *(Range(protocol, port, port) for protocol, port in specs.ports(look.state_path)),
    ]
