"""Connects a router to the IPv6 subnet of its external network.

The host that holds the router's external address gives its namespace a macvlan device on the LAN. IPv4 is routed
through the host instead, but IPv6 forwarding would make the host ignore the router advertisements that it depends on.
"""

from __future__ import annotations

import ipaddress

from nova0.host.network import links
from nova0.host.network.firewall.namespaces import EXTERNAL6 as DEVICE
from nova0.objects.network.routers import Ipv6Gateway
from nova0.objects.network.topology import link_local

HOLDER, OTHER = "fe80::1", "fe80::2"  # These are the addresses on the transit tunnel.


def device_commands(
    gateway: Ipv6Gateway | None, parent: links.Device | None, existing: links.Device | None, namespace: str
) -> dict[str, list[str]]:
    """Return the `ip` commands, by the phases of `Devices.lacks`, that create the device or remove it.

    `parent` is the host's LAN interface, or None on a host that does not hold the router's address.
    """
    remove = [f"link del dev {DEVICE}"] if existing else []
    if gateway is None or parent is None:
        return {"before": remove}
    commands = {}
    if existing is None or (existing.peer, existing.mac) != (parent.index, gateway.mac.lower()):
        add = f"link add link {parent.name} name {DEVICE} netns {namespace} address {gateway.mac}"
        commands, existing = {"before": remove, "outer": [f"{add} type macvlan mode bridge"]}, None
    addresses = dict.fromkeys((str(ipaddress.ip_interface(gateway.address)), f"{link_local(gateway.mac)}/64"), "")
    return commands | {"inner": links.brought(existing, DEVICE) + links.addressed(existing, DEVICE, addresses)}


def settings(gateway: Ipv6Gateway) -> dict[str, int]:
    """Return the sysctl settings of the device."""
    values = {
        # Packets are still forwarded, but the device does not claim the subnet-router anycast address of the LAN.
        "forwarding": 0,
        "accept_ra": int(gateway.nexthop is None),
        "accept_ra_pinfo": 0,
        "accept_redirects": 0,
        "ndisc_notify": 1,  # After a failover, this tells switches where the MAC address is.
    }
    return {f"ipv6/conf/{DEVICE}/{name}": value for name, value in values.items()}
