"""Validates and compares security group rules."""

from __future__ import annotations

import ipaddress
from typing import Any, ClassVar, Literal

from nova0.controller import errors
from nova0.controller.network import addresses
from nova0.controller.network.groups import network_of
from nova0.controller.network.service.arguments import Spec
from nova0.controller.numbers import whole

_NUMBERS = {
    "ah": 51, "dccp": 33, "egp": 8, "esp": 50, "gre": 47, "icmp": 1, "icmpv6": 58, "igmp": 2, "ipip": 4,
    "ipv6-encap": 41, "ipv6-frag": 44, "ipv6-icmp": 58, "ipv6-nonxt": 59, "ipv6-opts": 60, "ipv6-route": 43,
    "ospf": 89, "pgm": 113, "rsvp": 46, "sctp": 132, "tcp": 6, "udp": 17, "udplite": 136, "vrrp": 112,
}  # fmt: skip
_WITH_PORTS = {6, 17, 33, 132, 136}
_ICMP = {1, 58}
_OF_IPV6 = {41, 43, 44, 58, 59, 60}
_ALL_PORTS = ((0, 65535), (1, 65535))
_EVERYWHERE = ("0.0.0.0/0", "::/0")
MATCH_COLUMNS = (
    *("direction", "ethertype", "remote_group_id", "remote_address_group_id"),
    *("protocol", "port_range_min", "port_range_max", "remote_ip_prefix"),
)


class RuleAttributes(Spec, kw_only=True):
    """The traffic that a rule allows. For ICMP, the port range holds the type and the code."""

    allows_port_0: ClassVar[bool] = False
    direction: Literal["ingress", "egress"]
    ethertype: str | None = None
    protocol: str | int | None = None
    port_range_min: int | None = None
    port_range_max: int | None = None
    remote_ip_prefix: str | None = None
    remote_group_id: str | None = None
    remote_address_group_id: str | None = None
    description: str | None = None


def columns(spec: RuleAttributes) -> dict[str, Any]:
    """Return the columns of a rule. Raise BadRequest if its attributes contradict each other."""
    ethertype = {"ipv4": "IPv4", "ipv6": "IPv6"}[(spec.ethertype or "IPv4").lower()]
    protocol = _protocol(spec.protocol)
    if protocol_number(protocol) in _OF_IPV6 and ethertype == "IPv4":
        raise errors.BadRequest(
            f"Invalid ethertype {ethertype} for protocol {protocol}.", "SecurityGroupEthertypeConflictWithProtocol"
        )
    low, high = _ports(protocol, spec.port_range_min, spec.port_range_max, allows_0=spec.allows_port_0)
    prefix, group = spec.remote_ip_prefix, spec.remote_group_id
    if sum(map(bool, (prefix, group, spec.remote_address_group_id))) > 1:
        raise errors.BadRequest(
            "Only one of remote_ip_prefix or remote_group_id or remote_address_group_id may be provided.",
            "SecurityGroupMultipleRemoteEntites",
        )
    if prefix:
        address = ipaddress.ip_interface(addresses.canonical("remote_ip_prefix", prefix))
        if f"IPv{address.version}" != ethertype:
            raise errors.BadRequest(
                f"Conflicting value ethertype {ethertype} for CIDR {prefix}: remote_ip_prefix is IPv{address.version}.",
                "SecurityGroupRuleParameterConflict",
            )
        prefix = str(address)
    return {
        "direction": spec.direction,
        "ethertype": ethertype,
        "protocol": protocol,
        "port_range_min": low,
        "port_range_max": high,
        "remote_ip_prefix": prefix or None,
        "remote_group_id": group or None,
        "remote_address_group_id": spec.remote_address_group_id or None,
        "description": spec.description or "",
    }


def match_key(rule: dict[str, Any]) -> tuple[Any, ...]:
    """Return a key that is equal for rules that allow the same traffic, however they are written."""
    *plain, protocol, low, high, prefix = (rule[column] for column in MATCH_COLUMNS)
    number = protocol_number(protocol)
    ports = (None, None) if number in _WITH_PORTS and (low, high) in _ALL_PORTS else (low, high)
    network = network_of(prefix) if prefix else None
    return *plain, 1 if number == 58 else number, ports, None if network in _EVERYWHERE else network


def protocol_number(protocol: str | None) -> int | None:
    return None if protocol is None else _NUMBERS[protocol] if protocol in _NUMBERS else int(protocol)


def _protocol(given: str | int | None) -> str | None:
    if given is None:
        return None
    text = str(given).lower()
    if text in ("any", "ip", "0", "-1"):
        return None
    if text in _NUMBERS:
        return text
    number = whole(text, most=255)
    if number is not None:
        return str(number)
    raise errors.BadRequest(
        f"protocol: {given} is not supported; use a name such as tcp, udp, icmp or a number from 0 to 255.",
        "SecurityGroupRuleInvalidProtocol",
    )


def _ports(protocol: str | None, low: Any, high: Any, *, allows_0: bool) -> tuple[int | None, int | None]:
    if low is None and high is None:
        return None, None
    if protocol_number(protocol) in _ICMP:
        return _icmp(low, high)
    for name, value in (("port_range_min", low), ("port_range_max", high)):
        if value is not None and not 0 <= value <= 65535:
            raise errors.BadRequest(f"{name}: Invalid value for port {value}", "SecurityGroupInvalidPortValue")
    if protocol is None:
        raise errors.BadRequest(
            "port_range_min: a port range requires a protocol.", "SecurityGroupProtocolRequiredWithPorts"
        )
    if protocol_number(protocol) not in _WITH_PORTS:
        raise errors.BadRequest(
            f"port_range_min: protocol {protocol} has no ports.", "SecurityGroupInvalidProtocolForPort"
        )
    if 0 in (low, high) and (low, high) not in _ALL_PORTS and not allows_0:
        raise errors.BadRequest("port_range_min: Invalid value for port 0", "SecurityGroupInvalidPortValue")
    if low is None or high is None or low > high:
        raise errors.BadRequest(
            f"For TCP/UDP protocols, port_range_min must be <= port_range_max; got {low} and {high}.",
            "SecurityGroupInvalidPortRange",
        )
    return low, high


def _icmp(kind: int | None, code: int | None) -> tuple[int, int | None]:
    for what, name, value in (("type", "port_range_min", kind), ("code", "port_range_max", code)):
        if value is not None and not 0 <= value <= 255:
            raise errors.BadRequest(
                f"{name}: Invalid value for ICMP {what} {value}. It must be 0 to 255.", "SecurityGroupInvalidIcmpValue"
            )
    if kind is None:
        raise errors.BadRequest(
            f"port_range_min: ICMP code (port-range-max) {code} is provided but ICMP type (port-range-min) is missing.",
            "SecurityGroupMissingIcmpType",
        )
    return kind, code
