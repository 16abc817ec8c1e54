"""Converts the route tables and the DNS setting of VPCs to the restrictions that hosts enforce.

Nothing is stored. The restrictions are derived whenever a host fetches a network or a router, so they also follow the
option and changes through the Network API.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cache, lru_cache
from ipaddress import ip_network

from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.controller.caller import Caller
from nova0.controller.context import RequestContext
from nova0.controller.db.network_tables import NetworkRow
from nova0.controller.ec2 import kinds, topology
from nova0.controller.ec2.account import Account, rows_in
from nova0.controller.ec2.tables import RecordRow
from nova0.controller.errors import Conflict
from nova0.controller.health.issues import Issue
from nova0.controller.network import allocation, revision
from nova0.controller.network.restrictions import SERVICE_VERSION, Restrictions
from nova0.controller.network.routing import changes
from nova0.controller.network.routing.tables import InterfaceRow
from nova0.controller.network.service.host_updates import notify_hosts
from nova0.controller.servers import preconditions
from nova0.controller.services import Services
from nova0.objects.network.route_tables import ExternalRoute, RouteTable

declare(
    [
        cfg.BoolOpt(
            "enforce_route_tables",
            default=False,
            help="Block traffic between a subnet and the outside unless its EC2 route table has a route to a gateway, "
            "in all VPCs. If false, this applies only to VPCs that have had a NAT gateway, and to IPv6 CIDR blocks.",
        )
    ],
    group="aws",
)
_ANYWHERE = {4: "0.0.0.0/0", 6: "::/0"}
_parsed = lru_cache(maxsize=4096)(ip_network)


def require_hosts(feature: str) -> None:
    """Raise Conflict while a host of an earlier release would ignore the restrictions."""
    preconditions.all_hosts_have(SERVICE_VERSION, feature)


def outdated_hosts(services: Services) -> list[Issue]:
    """Report hosts that ignore route tables. They can exist if the option is set, or if they joined later."""

    def check() -> None:
        if any(map(_enforced_versions, RecordRow.where("kind = 'vpc'"))):
            require_hosts("The isolation of private subnets")

    try:
        services.store.read(check)
    except Conflict as error:
        return [Issue("EC2", error.message, "upgrade nova0 on those hosts", key="outdated hosts")]
    return []


def notify(account: Account, vpc_id: str) -> None:
    """Make the hosts fetch the restrictions of a VPC again."""
    if _enforced_versions(account.record(vpc_id)):
        rows = topology.subnets_in(account, vpc_id).values()
        network_ids = revision.touch(row.network_id for row in rows if row.project_id == account.project_id)
        changes.translation_changed(*(row.router_id for row in rows_in(InterfaceRow, "network_id", network_ids)))
        notify_hosts(account.caller, network_ids)


def restrictions(network_ids: Sequence[str], router_id: str | None) -> list[Restrictions]:
    """Return the restrictions of these networks. Only the VPCs of a network's owner apply to it."""
    compiler_of = cache(lambda project_id: _Compiler(project_id, router_id))
    networks = rows_in(NetworkRow, "id", set(network_ids), "physical_network IS NULL AND NOT external ORDER BY id")
    return [compiler_of(row.project_id).of_network(row.id) for row in networks]


def _enforced_versions(vpc: RecordRow) -> set[int]:
    """Return the IP versions for which a VPC's routes are enforced. A default VPC has none until it is stored."""
    if not vpc.data:
        return set()
    if vpc.data.get("had_nat_gateway") or CONF.aws.enforce_route_tables:
        return {4, 6}
    return {6} if topology.ranges_of(vpc, 6) else set()


def _narrowest_first(routes: dict[str, str], version: int) -> list[tuple[str, str]]:
    own = (route for route in routes.items() if topology.version_of(route[0]) == version)
    return sorted(own, key=lambda route: -_parsed(route[0]).prefixlen)


class _Compiler:
    """Derives the restrictions of one project's networks."""

    def __init__(self, project_id: str, router_id: str | None) -> None:
        caller = Caller(context=RequestContext(request_id="", project_id=project_id), services=None)  # type: ignore[arg-type]
        self._account, self._router_id = Account(caller, ""), router_id
        vpcs = self._account.records("vpc").values()
        self._is_needed = any(_enforced_versions(one) or not one.data.get("dns_support", True) for one in vpcs)
        self._nat_gateway = cache(self._read_nat_gateway)

    def of_network(self, network_id: str) -> Restrictions:
        """An IPv6 subnet follows the route table of the oldest IPv4 subnet on its network."""
        account, rows = self._account, allocation.subnets_of(network_id) if self._is_needed else []
        if (first := next((row for row in rows if row.ip_version == 4), None)) is None:
            return Restrictions()
        tables, is_enforced, serves_dns = [], False, True
        for row in rows:
            subnet_id = kinds.SUBNET.id_of((row if row.ip_version == 4 else first).id)
            vpc = account.record(kinds.vpc_of(account, subnet_id))
            serves_dns &= vpc.data.get("dns_support", True)
            routes = [ExternalRoute(destination=_ANYWHERE[row.ip_version], access="both")]
            if row.ip_version in _enforced_versions(vpc):
                wanted = _narrowest_first(topology.routes_of(account, subnet_id), row.ip_version)
                routes, is_enforced = [self._route(vpc.id, *one) for one in wanted], True
            tables.append(RouteTable(network_id=network_id, cidr=row.cidr, routes=tuple(routes)))
        return Restrictions(tuple(tables) if is_enforced else (), serves_dns)

    def _route(self, vpc_id: str, destination: str, target: str) -> ExternalRoute:
        """A blackhole gives no access, and neither does a route to an instance, whose packets stay in the VPC."""
        if self._is_attached(target, "igw-", vpc_id):
            return ExternalRoute(destination=destination, access="both")
        if self._is_attached(target, "eigw-", vpc_id):
            return ExternalRoute(destination=destination, access="outbound")
        if self._is_attached(target, "nat-", vpc_id):
            (source, onward), wanted = self._nat_gateway(target), _parsed(destination)
            wider = (route for route in onward if _parsed(route[0]).prefixlen <= wanted.prefixlen)
            via = next((via for cidr, via in wider if wanted.network_address in _parsed(cidr)), "")
            if source and self._is_attached(via, "igw-", vpc_id):
                return ExternalRoute(destination=destination, access="outbound", source=source)
        return ExternalRoute(destination=destination)

    def _is_attached(self, target: str, prefix: str, vpc_id: str) -> bool:
        return target.startswith(prefix) and self._account.record(target).data.get("vpc") == vpc_id

    def _read_nat_gateway(self, id: str) -> tuple[str | None, list[tuple[str, str]]]:
        """Return a NAT gateway's public address if this router has it, and the routes of the gateway's subnet."""
        gateway = self._account.record(id)
        if (address := topology.nat_address(gateway)) is None or address.router_id != self._router_id:
            return None, []
        return address.address, _narrowest_first(topology.routes_of(self._account, gateway.data["subnet"]), 4)
