"""Decides which bridged frames skip conntrack: those between two ports without port security.

Another program's stateful rules would misjudge untracked frames, so a host with such a firewall tracks all frames.
"""

from __future__ import annotations

import json
import logging
from ipaddress import ip_address
from pathlib import Path
from typing import Any

from nova0.host.network.firewall import conntrack, nft
from nova0.host.network.requirements import ENVIRONMENT
from nova0.objects.errors import NetworkError
from nova0.objects.network.topology import NetworkView
from nova0.system import programs

LOG = logging.getLogger(__name__)
_BRIDGED_HOOKS = ("prerouting", "forward", "postrouting")


def macs(view: NetworkView) -> frozenset[str]:
    """Return the MAC addresses between which frames need no tracking, or none if no such port is on this host.

    An address that a port with port security may also use, through an address pair, is left out.
    """
    local = {port.mac.lower() for port in view.ports if not port.port_security}
    if not local:
        return frozenset()
    remote = {one.mac.lower() for one in view.neighbours if not one.port_security}
    secured = {port.mac.lower() for port in view.ports if port.port_security}
    pairs = {pair.mac.lower() for ports in (view.ports, view.neighbours) for one in ports for pair in one.pairs}
    return frozenset((local | remote) - secured - pairs)


def delete_stale_entries(view: NetworkView, zone: int, before: frozenset[str], after: frozenset[str]) -> None:
    """Delete the TCP entries between ports that are about to be tracked again. A failure is only logged.

    Such an entry dates from before the ports were untracked, and its old window would make the connection invalid.
    `before` and `after` are the untracked MAC addresses.
    """
    if before <= after:
        return
    ports = [one for one in view.neighbours if one.mac.lower() in before]
    addresses = {str(ip_address(ip)) for one in ports for ip in one.addresses}
    changed = {str(ip_address(ip)) for one in ports if one.mac.lower() not in after for ip in one.addresses}
    try:
        pairs = {(one.source, one.destination) for one in conntrack.established(zone, changed) if one.protocol == "tcp"}
        for source, destination in filter(addresses.issuperset, pairs):
            nft.forget_connections("--zone", str(zone), "-p", "tcp", "-s", source, "-d", destination)
    except (NetworkError, OSError) as error:
        LOG.warning("cannot delete outdated conntrack entries of network %s: %s", view.name, error)


def has_foreign_nft_rules() -> bool:
    """Return whether bridged frames pass a filter rule of another program. An unreadable ruleset counts as one."""
    try:
        return any(
            _list("rule", "chain", chain["family"], chain["table"], chain["name"])
            for chain in _list("chain", "chains")
            if chain.get("type") == "filter"
            and chain.get("hook") in _BRIDGED_HOOKS
            and not chain["table"].startswith("nova0_")
        )
    except (ValueError, OSError):
        return True


def has_legacy_iptables() -> bool:
    """Return whether iptables-legacy has a table in this network namespace. nft does not list those."""
    for name in ("ip_tables_names", "ip6_tables_names"):
        try:
            if Path("/proc/thread-self/net", name).read_text():
                return True
        except FileNotFoundError:
            continue
        except OSError:  # A container may not be allowed to read the file.
            return True
    return False


def _list(kind: str, *what: str) -> list[dict[str, Any]]:
    """Return the objects of one kind from `nft list`. Raise ValueError if nft prints no JSON."""
    listing = json.loads(programs.run(["nft", "--json", "list", *what], env=ENVIRONMENT).stdout)
    return [item[kind] for item in listing["nftables"] if kind in item]
