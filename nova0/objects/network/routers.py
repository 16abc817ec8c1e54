"""A router as a host must run it."""

from __future__ import annotations

from typing import Literal

import msgspec

from nova0.objects.fields import (
    AddressOrNone,
    Cidr4,
    Cidr6,
    Generation,
    HostName,
    Ipv4,
    Ipv6,
    Mac,
    Name,
    PortNumber,
    Uuid,
    Vni,
)
from nova0.objects.network.route_tables import RouteTable
from nova0.objects.network.topology import Route, RouterPort

UNIQUE_LOCAL = "fc00::/7"


class Candidate(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A host that may hold a router's external address."""

    host: HostName
    tunnel_address: AddressOrNone


class Ipv6Gateway(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """Describes the IPv6 side of a router's gateway port, which is on the host that holds the IPv4 address."""

    address: Cidr6
    mac: Mac
    nexthop: Ipv6 | None = None  # Without one, the router learns its default route from router advertisements.
    snat: bool = True  # Only unique local addresses are translated.
    host_addresses: tuple[Ipv6, ...] = ()  # Guests may not connect to these addresses, unless guest_nat is "all".


class ExternalGateway(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A router's way out. Where no host is on its external network (not `on_link`), its only candidate keeps that
    network to itself, and lets it out under the host's own address."""

    address: Ipv4
    ranges: tuple[Cidr4, ...]  # of the external network
    nexthop: Ipv4 | None  # the gateway of the subnet that `address` is of
    snat: bool = True
    on_link: bool = True
    candidates: tuple[Candidate, ...] = ()  # the preferred first
    ipv6: Ipv6Gateway | None = None


class FloatingAddress(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """An external address that stands for a fixed one. `host`: the guest's, where that is on the external network;
    None: whichever holds the router's address. `generation` grows whenever `host` or `fixed` changes."""

    address: Ipv4
    fixed: Ipv4
    host: HostName | None = None
    generation: Generation = 0


class PortForwarding(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A port of an external address that leads to a guest's; translated where the router's address is held."""

    address: Ipv4
    protocol: Literal["tcp", "udp"]
    port: PortNumber
    fixed: Ipv4
    fixed_port: PortNumber


class RouterView(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """All a host must know to run one router; it carries the networks of all its `ports`, too. `generation` grows
    whenever its gateway's address or candidates change."""

    id: Uuid
    name: Name
    generation: Generation
    vni: Vni  # of the link between its hosts; no network has it
    ports: tuple[RouterPort, ...] = ()
    routes: tuple[Route, ...] = ()
    gateway: ExternalGateway | None = None
    floating: tuple[FloatingAddress, ...] = ()
    forwardings: tuple[PortForwarding, ...] = ()
    route_tables: tuple[RouteTable, ...] = ()

    @property
    def uplink(self) -> str:
        """The host's end of the pair through which it reaches its external network."""
        return "n0u" + self.id.replace("-", "")[:11]

    @property
    def external(self) -> list[str]:
        """All its addresses on that network."""
        translated = [*(one.address for one in self.floating), *(one.address for one in self.forwardings)]
        return list(dict.fromkeys([self.gateway.address, *translated])) if self.gateway else []


class RouterViews(msgspec.Struct, frozen=True, kw_only=True):
    """A page of the routers that a host must run, by id. `after`: what to ask the next page with; None at the end."""

    routers: tuple[RouterView, ...]
    after: Uuid | None = None
