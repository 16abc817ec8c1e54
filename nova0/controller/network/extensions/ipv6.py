"""IPv6 addresses that are made of a prefix and a MAC, the way back, and which subnets give them."""

from __future__ import annotations

import hashlib
from collections.abc import Callable
from ipaddress import IPv6Address, IPv6Network
from socket import AF_INET6, inet_ntop, inet_pton
from typing import Literal, NamedTuple, cast

from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.controller.db.network_tables import SubnetRow

declare(
    [
        cfg.StrOpt(
            "ipv6_backend",
            default="rfc2462",
            choices=("rfc2462", "account_identifier"),
            help="How ports get addresses in stateful IPv6 subnets. account_identifier derives the address from the "
            "project and the MAC address; rfc2462 uses the lowest free address. SLAAC subnets always use the RFC 2462 "
            "address that the guest computes.",
        )
    ]
)

Mode = Literal["slaac", "dhcpv6-stateless", "dhcpv6-stateful"]
AUTOMATIC = ("slaac", "dhcpv6-stateless")  # modes in which a guest makes its address itself
PREFIX = 64  # bits before those that are made of a MAC
LEAST_MTU = 1280  # RFC 8200
_LOCAL = 1 << 41  # the bit of a MAC that EUI-64 turns (RFC 4291, appendix A)
_LOW = (1 << 24) - 1
_OWN_MACS = 0xFA163E << 24


class Backend(NamedTuple):
    """The lower half of an address from a MAC and a project's id, and the MAC from an address."""

    forth: Callable[[int, str], int]
    back: Callable[[int], int]

    def address(self, cidr: str, mac: str, project_id: str = "") -> str:
        """In `cidr`, whose prefix has at most 64 bits."""
        prefix = inet_pton(AF_INET6, cidr.partition("/")[0])[:8]  # not by ipaddress: a subnet may need ten thousand
        return inet_ntop(AF_INET6, prefix + self.forth(int(mac.replace(":", ""), 16), project_id).to_bytes(8))

    def mac(self, address: str) -> str:
        """Of which the address was made."""
        return self.back(int(IPv6Address(address))).to_bytes(6).hex(":")


RFC2462 = Backend(
    lambda mac, _: (mac ^ _LOCAL) >> 24 << 40 | 0xFFFE << 24 | mac & _LOW,
    lambda address: ((address >> 40 & _LOW) << 24 | address & _LOW) ^ _LOCAL,
)
ACCOUNT_IDENTIFIER = Backend(  # it keeps half of the MAC: the other half is taken to be that of the cloud's own
    lambda mac, project_id: _account(project_id) << 32 | 0xFF << 24 | mac & _LOW,
    lambda address: _OWN_MACS | address & _LOW,
)


def _account(project_id: str) -> int:
    return int.from_bytes(hashlib.sha1(project_id.encode(), usedforsecurity=False).digest()[:4])


def is_automatic(subnet: SubnetRow) -> bool:
    """Whether every port of its network has the address of RFC 2462 in it, and no other."""
    return subnet.ipv6_address_mode in AUTOMATIC or subnet.ipv6_ra_mode in AUTOMATIC


def by_account(subnet: SubnetRow, mac: str, project_id: str) -> str | None:
    """The address that a port is to get from the pools, if it is there and free; None where any will do."""
    if subnet.ip_version == 4 or CONF.ipv6_backend != "account_identifier":
        return None
    return (
        ACCOUNT_IDENTIFIER.address(subnet.cidr, mac, project_id)
        if IPv6Network(subnet.cidr).prefixlen <= PREFIX
        else None
    )


def mode(subnet: SubnetRow) -> Mode | None:
    """What hosts say on the link. Nothing where guests make their addresses from a router that is not the cloud's."""
    if not subnet.enable_dhcp or (is_automatic(subnet) and not subnet.ipv6_ra_mode):
        return None
    return cast(Mode, subnet.ipv6_ra_mode or "dhcpv6-stateful")
