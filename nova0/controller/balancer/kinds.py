"""The kinds of resources that make up a load balancer."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from nova0.controller.auth.policy import call_name
from nova0.controller.balancer import settings
from nova0.controller.balancer.settings import Values
from nova0.controller.caller import Caller
from nova0.controller.errors import BadRequest


@dataclass(frozen=True)
class Kind:
    name: str  # The database and the quotas use this name.
    title: str
    path: str  # This is the path of its collection in the API.
    schema: type[settings.Attributes]
    fixed: tuple[str, ...] = ()  # An update cannot change these attributes.
    parent: Kind | None = None

    def authorize(self, caller: Caller, method: str, below: str = "", needs: str = "") -> Caller:
        """Check the caller's role for a call on the collection, or on a path below it."""
        call = call_name("load-balancer", method, self.path + below, None)
        return caller.authorized(call, needs or ("reader" if method == "GET" else "member"))

    def parse(self, values: Mapping[str, Any]) -> Values:
        return settings.parse(self.schema, self.title, values)

    def merge(self, current: Values, changes: Values) -> Values:
        """Return the settings after an update, or raise BadRequest."""
        for name in self.fixed:
            if changes.get(name, current[name]) != current[name]:
                raise BadRequest(f"{name} cannot be changed. Create another {self.title} instead.")
        return self.parse(current | changes)


_OF_VIP = ("vip_address", "vip_subnet_id", "vip_network_id", "additional_vips")
BALANCER = Kind(
    "loadbalancer",
    "load balancer",
    "/lbaas/loadbalancers",
    settings.LoadBalancer,
    ("provider", "flavor_id", "availability_zone", *_OF_VIP),
)
LISTENER = Kind("listener", "listener", "/lbaas/listeners", settings.Listener, ("protocol", "protocol_port"), BALANCER)
POOL = Kind("pool", "pool", "/lbaas/pools", settings.Pool, ("protocol",), BALANCER)
MEMBER = Kind(
    "member", "member", f"{POOL.path}/<parent_id>/members", settings.Member, ("address", "protocol_port"), POOL
)
MONITOR = Kind("healthmonitor", "health monitor", "/lbaas/healthmonitors", settings.Monitor, ("type",), POOL)
POLICY = Kind("l7policy", "L7 policy", "/lbaas/l7policies", settings.L7Policy, (), LISTENER)
RULE = Kind("l7rule", "L7 rule", f"{POLICY.path}/<parent_id>/rules", settings.L7Rule, (), POLICY)
KINDS = {one.name: one for one in (BALANCER, LISTENER, POOL, MEMBER, MONITOR, POLICY, RULE)}
