"""Validates the allowed address pairs and DHCP options of a port. Call these functions inside a transaction."""

from __future__ import annotations

from ipaddress import ip_network
from typing import Any

import msgspec

from nova0.controller import errors
from nova0.controller.db.network_tables import NetworkRow, PortRow
from nova0.controller.formats.validation import plain_mac
from nova0.controller.network import addresses, allocation
from nova0.objects import fields
from nova0.objects.network.topology import DhcpOption

MAX_PAIRS = 10  # Neutron's default max_allowed_address_pair.
MAX_OPTIONS = 32  # More than fit in a DHCP response.


def pairs(network: NetworkRow, own_mac: str, sent: list[dict[str, str]]) -> list[dict[str, str]]:
    """Validate and normalize address pairs. A pair without a MAC address gets the port's.

    Neutron returns the client's spelling, so `sent_ip_address` and `sent_mac_address` keep one that differs.
    """
    if len(sent) > MAX_PAIRS:
        message = f"allowed_address_pairs: The number of allowed address pair exceeds the maximum {MAX_PAIRS}."
        raise errors.BadRequest(message, "AllowedAddressPairExhausted")
    kept: list[dict[str, str]] = []
    for one in sent:
        address = addresses.canonical("allowed_address_pairs", one["ip_address"])
        mac = plain_mac(one.get("mac_address") or "") or own_mac
        if int(mac[:2], 16) & 1 or ip_network(address, strict=False).is_multicast:
            message = f"allowed_address_pairs: a multicast address is not allowed ({mac}, {address})."
            raise errors.BadRequest(message, "InvalidInput")
        pair = {"ip_address": address, "mac_address": mac}
        if any(pair.items() <= other.items() for other in kept):
            message = f"allowed_address_pairs: Request contains duplicate address pair: {mac} {address}."
            raise errors.BadRequest(message, "DuplicateAddressPairInRequest")
        if mac != own_mac and _is_infrastructure(network, mac):
            raise errors.Conflict(f"allowed_address_pairs: {mac} belongs to a gateway or a router.", "MacAddressInUse")
        kept.append(pair | {f"sent_{key}": one[key] for key in pair if one.get(key) and one[key] != pair[key]})
    return kept


def pairs_as_sent(port: PortRow) -> list[dict[str, str]]:
    keys = ("ip_address", "mac_address")
    return [{key: one.get(f"sent_{key}", one[key]) for key in keys} for one in port.allowed_address_pairs]


def _is_infrastructure(network: NetworkRow, mac: str) -> bool:
    ports = PortRow.where("network_id = ? AND mac_address = ?", network.id, mac)
    return mac == network.gateway_mac or any(port.device_owner.startswith(allocation.CLOUDS_OWN) for port in ports)


def options(current: list[dict[str, Any]], sent: list[dict[str, Any]]) -> list[dict[str, Any]]:
    """Merge DHCP options into the current ones. An option whose value is None is removed."""
    kept = {(one["opt_name"], one["ip_version"]): one["opt_value"] for one in current}
    for one in sent:
        name, value = one["opt_name"], one["opt_value"]
        try:
            fields.checked(DhcpOption(name=name, value=value or ""))
        except msgspec.ValidationError:
            raise errors.BadRequest(
                f"extra_dhcp_opts: {name!r}: opt_name must be 1 to 64 lowercase letters, digits, - and _, and "
                'opt_value must be printable ASCII without ", # and \\.',
                "InvalidInput",
            ) from None
        kept[name, int(one.get("ip_version", 4))] = value
    found = [
        {"opt_name": name, "opt_value": value, "ip_version": version}
        for (name, version), value in kept.items()
        if value is not None
    ]
    if len(found) > MAX_OPTIONS:
        raise errors.BadRequest(f"extra_dhcp_opts: a port can have at most {MAX_OPTIONS} options.", "InvalidInput")
    return found
