"""The interface of a host's name server, and the option that selects its addresses."""

from __future__ import annotations

import os
from ipaddress import ip_address
from pathlib import Path

from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.host.dns.state import DnsState
from nova0.objects.errors import NetworkError
from nova0.objects.fields import one_machines
from nova0.objects.host import MAX_DNS_ADDRESSES
from nova0.objects.network.dns import DnsPlan, ZoneFile, ZoneVersion

declare(
    [
        cfg.ListOpt(
            "dns_listen",
            default=["auto"],
            help="Addresses at which this host serves the DNS zones if Knot DNS is installed, each as IP or IP#PORT. "
            "`auto` in place of an IP is the host's address in the cluster, and the default port is 53. Other hosts "
            "must be able to reach the first address. none: this host serves no zones.",
        )
    ]
)


def ports(state_dir: Path) -> list[tuple[str, int]]:
    """Return Knot's ports, but only while it has zones: another name server may use them until then."""
    numbers = sorted({split(one)[1] for one in CONF.dns_listen}) if os.path.isdir(DnsState(state_dir).zones) else []
    return [(protocol, number) for number in numbers for protocol in ("udp", "tcp")]


def configured_addresses(host: str, own_address: str) -> tuple[str, ...]:
    """Return the addresses that dns_listen selects, as IP or IP#PORT. Raise NetworkError if it is invalid."""
    found: list[str] = []
    for entry in [] if CONF.dns_listen == ["none"] else CONF.dns_listen:
        ip, port = split(entry)
        ip = (own_address or "127.0.0.1") if ip == "auto" else ip
        if not (one_machines(ip) and 0 < port < 65536) or len(found) == MAX_DNS_ADDRESSES:
            raise NetworkError(
                f"{host}: dns_listen: {entry} is invalid: use `none`, or up to {MAX_DNS_ADDRESSES} of this host's own "
                "addresses, such as 192.0.2.1 or auto#5300"
            )
        found.append(f"{ip_address(ip)}#{port}".removesuffix("#53"))
    return tuple(dict.fromkeys(found))


def split(address: str) -> tuple[str, int]:
    """Return the parts of IP or IP#PORT. The port is 0 if it is not a number."""
    ip, has_port, port = address.partition("#")
    return ip, int(port) if port.isdecimal() else 0 if has_port else 53


class NameServer:
    """A simulated name server, which accepts every zone and answers no query. knot.py has the real one."""

    def __init__(self) -> None:
        self.versions: dict[str, ZoneVersion] = {}  # These are the stored zones by name.

    def store(self, name: str, file: ZoneFile) -> None:
        """Store a zone's records for the next call of `serve`. Raise NetworkError or OSError."""
        self.versions[name] = file.version

    def serve(self, plan: DnsPlan, addresses: tuple[str, ...]) -> dict[str, str]:
        """Serve the plan's stored zones and delete all others. The call is cheap if nothing has changed.

        Return an error for each zone name that does not answer with its stored serial. Raise NetworkError or OSError if
        the whole server fails.
        """
        self.versions = {zone.name: self.versions[zone.name] for zone in plan.zones if zone.name in self.versions}
        return {}
