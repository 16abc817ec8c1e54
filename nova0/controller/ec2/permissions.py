"""Converts between EC2's IP permissions and security group rules."""

from __future__ import annotations

from collections.abc import Iterable
from ipaddress import ip_network
from typing import Any, ClassVar

from nova0.controller.db.network_tables import SecurityGroupRuleRow
from nova0.controller.ec2.account import Account, Item, bad_combination, invalid, missing
from nova0.controller.ec2.kinds import GROUP
from nova0.controller.network import groups
from nova0.controller.network.service import rule_checks, security_group_rules

_NAMES = {1: "icmp", 6: "tcp", 17: "udp", 58: "icmpv6"}
_ICMP = (1, 58)


class RuleSpec(security_group_rules.RuleSpec, kw_only=True):
    """AWS accepts port 0, which the Network API refuses. packer uses it for a rule that opens nothing."""

    allows_port_0: ClassVar[bool] = True

    @classmethod
    def like(cls, rule: SecurityGroupRuleRow, **changes: Any) -> RuleSpec:
        names = ("security_group_id", "description", *rule_checks.MATCH_COLUMNS)
        return cls(**{name: getattr(rule, name) for name in names} | changes)


def traffic(rule: SecurityGroupRuleRow) -> Item:
    """Return the protocol and the ports of a rule. For ICMP, they are the type and the code, and -1 means any."""
    number, low, high = rule_checks.protocol_number(rule.protocol), rule.port_range_min, rule.port_range_max
    if number in _ICMP:
        low, high = (-1 if one is None else one for one in (low, high))
    elif number in (6, 17) and low is None:
        low, high = 0, 65535
    return {"IpProtocol": "-1" if number is None else _NAMES.get(number, str(number)), "FromPort": low, "ToPort": high}


def peer(account: Account, rule: SecurityGroupRuleRow) -> tuple[str, Item]:
    """Return the member of an IpPermission that holds a rule's source or destination, and its entry there."""
    if rule.remote_group_id:
        return "UserIdGroupPairs", {"GroupId": GROUP.id_of(rule.remote_group_id), "UserId": account.id}
    if rule.remote_address_group_id:
        return "PrefixListIds", {"PrefixListId": f"pl-{rule.remote_address_group_id.replace('-', '')[:17]}"}
    if rule.ethertype == "IPv6":
        return "Ipv6Ranges", {"CidrIpv6": groups.network_of(rule.remote_ip_prefix or "::/0")}
    return "IpRanges", {"CidrIp": groups.network_of(rule.remote_ip_prefix or "0.0.0.0/0")}


def grouped(account: Account, rules: Iterable[SecurityGroupRuleRow]) -> list[Item]:
    """Return one IpPermission for each protocol and port range."""
    found: dict[tuple[Any, ...], Item] = {}
    for rule in sorted(rules, key=lambda one: (one.created_at, one.id)):
        ports, (member, entry) = traffic(rule), peer(account, rule)
        empty: Item = {"IpRanges": [], "Ipv6Ranges": [], "UserIdGroupPairs": [], "PrefixListIds": []}
        entries = found.setdefault(tuple(ports.values()), ports | empty)[member]
        if (
            entry := entry | {"Description": rule.description or None}
        ) not in entries:  # A group has a rule per family.
            entries.append(entry)
    return list(found.values())


def key(columns: dict[str, Any]) -> tuple[Any, ...]:
    """Identify a rule within its group. The two rules that make up a reference to a group have the same key."""
    return rule_checks.match_key(columns | ({"ethertype": "IPv4"} if covers_both_versions(columns) else {}))


def covers_both_versions(columns: dict[str, Any]) -> bool:
    """Return whether EC2 applies a rule to IPv4 and IPv6, for which the network service needs two rules."""
    return bool(columns["remote_group_id"]) and rule_checks.protocol_number(columns["protocol"]) not in _ICMP


def attributes(permission: Item) -> dict[str, Any]:
    """Return the protocol and the ports of an IpPermission as the attributes of a rule."""
    protocol = str(permission.get("IpProtocol", "")).lower()
    low, high = permission.get("FromPort"), permission.get("ToPort")
    number = {name: number for number, name in _NAMES.items()}.get(protocol, protocol)
    if protocol in ("-1", "all"):
        return {}
    if not protocol or protocol in ("0", "any"):
        raise invalid(f"Invalid value '{protocol}' for IP protocol.")
    if str(number) in ("1", "58"):
        low, high = (None if one == -1 else one for one in (low, high))
    elif str(number) not in ("6", "17"):
        low = high = None  # AWS ignores ports for the other protocols.
    elif low is None or high is None:
        raise invalid("Invalid value for portRange. Must specify both from and to ports with TCP/UDP.")
    return {"protocol": protocol, "port_range_min": low, "port_range_max": high}


def either_range(parameter: str, ipv4: str, ipv6: str) -> str:
    """Return the CIDR of a request that has one parameter for each IP version."""
    if not (ipv4 or ipv6):
        raise missing(parameter)
    if ipv4 and ipv6:
        raise bad_combination("Specify either an IPv4 or an IPv6 CIDR block.")
    return checked_range(ipv4 or ipv6, 4 if ipv4 else 6)


def checked_range(text: str, version: int) -> str:
    try:
        network = ip_network(text, strict=False)
        if "/" in text and "%" not in text and network.version == version:
            return str(network)
    except ValueError:
        pass
    raise invalid(f"CIDR block {text} is malformed")
