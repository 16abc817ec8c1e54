"""What a trace reads: views as hosts get them, and what its asker may know of them. Inside a store closure."""

from __future__ import annotations

from functools import cached_property
from typing import Protocol

from nova0.controller.context import RequestContext
from nova0.controller.db.network_tables import NetworkRow, PortRow, SecurityGroupRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.hosts import host_records
from nova0.controller.network import views
from nova0.controller.network.groups import Compiler
from nova0.controller.network.routing import views as routers
from nova0.controller.network.routing.tables import RouterRow
from nova0.objects.network.routers import RouterView
from nova0.objects.network.topology import NetworkView, Port, Rule

_ROUTERS_AT = (
    'SELECT "id" FROM "router" WHERE "admin_state_up" AND ('
    '"id" IN (SELECT "router_id" FROM "floating_ip" WHERE "address" = ?) OR '
    '"gateway_port_id" IN (SELECT "port_id" FROM "fixed_address" WHERE "ip_address" = ?)) ORDER BY "id"'
)


class Model(Protocol):
    """`shows_hosts`: the asker may know names and addresses of hosts."""

    shows_hosts: bool

    def network(self, network_id: str, host: str) -> NetworkView: ...

    def router(self, router_id: str) -> RouterView: ...

    def routers_at(self, address: str) -> list[RouterView]:
        """Those that have this address on an external network."""

    def addresses(self) -> dict[str, str]:
        """host -> its own address."""

    def guest_nat(self, host: str) -> str:
        """That host's option."""

    def allowed_endpoints(self, host: str) -> list[str]:
        """Return that host's option guest_allowed_endpoints."""

    def may_see(self, thing: NetworkView | RouterView | Port) -> bool: ...

    def group(self, port: Port, rule: Rule | None = None) -> tuple[str, str] | None:
        """Id and name of the port's security group that has this rule, or of its first."""


class StoreModel:
    """Whose a thing is, and what its groups are called, is all that is read beside the views."""

    def __init__(self, context: RequestContext) -> None:
        self._context, self.shows_hosts = context, context.is_admin
        self._views: dict[tuple[str, str], NetworkView] = {}

    def network(self, network_id: str, host: str) -> NetworkView:
        if (network_id, host) not in self._views:
            self._views[network_id, host] = views.view(network_id, host)
        return self._views[network_id, host]

    def router(self, router_id: str) -> RouterView:
        return routers.view(router_id)

    def routers_at(self, address: str) -> list[RouterView]:
        return [routers.view(id) for (id,) in list(DATABASE.rows(_ROUTERS_AT, (address, address)))]

    def addresses(self) -> dict[str, str]:
        return self._addresses

    def guest_nat(self, host: str) -> str:
        return str(host_records.reported("guest_nat").get(host, "internet"))

    def allowed_endpoints(self, host: str) -> list[str]:
        return list(host_records.reported("guest_allowed_endpoints").get(host, ()))

    def may_see(self, thing: NetworkView | RouterView | Port) -> bool:
        table = PortRow if isinstance(thing, Port) else RouterRow if isinstance(thing, RouterView) else NetworkRow
        return self._context.can_see(table.known("id", thing.id).project_id)

    def group(self, port: Port, rule: Rule | None = None) -> tuple[str, str] | None:
        ids = PortRow.known("id", port.id).security_groups
        compiler = Compiler(ids)
        found = next((id for id in ids if rule is None or rule in compiler.rules([id])), None)
        return (found, SecurityGroupRow.known("id", found).name) if found else None

    @cached_property
    def _addresses(self) -> dict[str, str]:
        return {host: one for host, one in host_records.reported("address").items() if one and isinstance(one, str)}
