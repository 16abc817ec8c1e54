"""Moves the DNS settings that systemd-resolved keeps for each link. It uses them only while the link has an address."""

from __future__ import annotations

import re

from nova0.host.network.physical import daemons

_SETTINGS = ("dns", "domain", "default-route", "llmnr", "mdns", "dnssec", "dnsovertls", "nta")


def has_servers(interface: str) -> bool:
    """Return whether resolved runs and has name servers for the interface. Raise NetworkError."""
    return daemons.is_running("systemd-resolved") and bool(_values("dns", interface))


def is_used_for_dns(interface: str) -> bool:
    """Return whether resolved sends queries to the interface's name servers. Raise NetworkError."""
    return re.search(r"Current Scopes:.*\bDNS\b", daemons.call("resolvectl", "status", interface)) is not None


def copy_commands(source: str, target: str) -> list[list[str]]:
    """Return the commands that give `target` the settings of `source`, if that has name servers. Raise NetworkError.

    resolved keeps such settings when it restarts, but forgets those of a NIC that leaves a bridge.
    """
    settings = {name: _values(name, source) for name in _SETTINGS} if has_servers(source) else {}
    return [["resolvectl", name, target, *values] for name, values in settings.items() if values]


def _values(setting: str, interface: str) -> list[str]:
    """Parse "Link 2 (eth0): VALUE...". A link-local server loses its zone, which names the interface."""
    listed = daemons.call("resolvectl", setting, interface).partition("):")[2]
    return [re.sub(r"%[^#]*", "", value) for value in listed.split()]
