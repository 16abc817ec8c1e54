"""Describes how a guest configures each fixed IP address of a port. Call it inside a store transaction."""

from __future__ import annotations

from nova0.controller.db.network_tables import NetworkRow, SubnetRow
from nova0.controller.network import addresses
from nova0.controller.network.extensions import dns, ipv6
from nova0.objects.network.topology import NO_DNS, FixedIpv4, FixedIpv6, HostRoute, Route


def describe(ips: list[str], network: NetworkRow, subnets: list[SubnetRow]) -> tuple[FixedIpv4 | FixedIpv6, ...]:
    """Return the addresses of one port, each with the settings of its subnet.

    DHCP gives a NIC one IPv4 address: the port's first address in a subnet with DHCP. On a provider network without
    such a subnet, the physical network's DHCP server replaces the first address. A port that gets no address by DHCP
    is described with the name servers and the search domain that DHCP would have offered."""
    subnet_of = {ip: _subnet_of(ip, subnets) for ip in ips}
    is_provider = network.physical_network is not None
    external_dhcp = is_provider and not any(one.enable_dhcp for one in subnets if one.ip_version == 4)
    leased = next((ip for ip in ips if ":" not in ip and (external_dhcp or subnet_of[ip].enable_dhcp)), None)

    def ipv4(ip: str, subnet: SubnetRow) -> FixedIpv4:
        servers, search = tuple(subnet.dns_nameservers), None
        if leased is None:
            servers = servers or ((subnet.gateway_ip,) if subnet.gateway_ip else ())
            search = dns.Names({network.project_id}).domain(network)
        return FixedIpv4(
            ip=ip,
            prefix_length=_prefix_length(subnet),
            gateway=subnet.gateway_ip,
            dns=tuple(one for one in servers if one != NO_DNS),
            routes=tuple(HostRoute(**route) for route in subnet.host_routes),
            dhcp=ip == leased,
            search=search,
        )

    return tuple((_ipv6 if ":" in ip else ipv4)(ip, subnet_of[ip]) for ip in ips)


def _ipv6(ip: str, subnet: SubnetRow) -> FixedIpv6:
    return FixedIpv6(
        ip=ip,
        prefix_length=_prefix_length(subnet),
        gateway=subnet.gateway_ip,
        dns=tuple(subnet.dns_nameservers),
        routes=tuple(Route(**route) for route in subnet.host_routes),
        mode=ipv6.mode(subnet),
    )


def _subnet_of(ip: str, subnets: list[SubnetRow]) -> SubnetRow:
    family = [one for one in subnets if (one.ip_version == 6) is (":" in ip)] or subnets
    return next((one for one in family[:-1] if addresses.holds(one.cidr, ip)), family[-1])


def _prefix_length(subnet: SubnetRow) -> int:
    return int(subnet.cidr.rpartition("/")[2])
