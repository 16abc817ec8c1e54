"""Describes the resources of the Network API, including those of plug-ins, for its quotas and tags."""

from __future__ import annotations

import re
from dataclasses import dataclass, field
from typing import Any

from nova0.controller.db.base_table import Table
from nova0.controller.db.network_tables import (
    AddressGroupRow,
    NetworkRow,
    PortRow,
    QosPolicyRow,
    RbacPolicyRow,
    SecurityGroupRow,
    SecurityGroupRuleRow,
    SubnetPoolRow,
    SubnetRow,
)
from nova0.controller.network.routing.tables import FloatingIpRow, RouterRow
from nova0.controller.network.spec import SPEC

_REGISTRY: dict[str, Resource] = {}


@dataclass(frozen=True, kw_only=True)
class Resource:
    """A kind of resource. The first declaration of a name with a table or a quota registers it for `declared`.

    `name` appears in bodies and quotas (`security_group`), `path` in URLs (`security-groups`), and `title` in messages
    (`Security group`). A project cannot be deleted while it has rows in `table`. `quota` is the default limit per
    project, or None if there is no quota. `extensions` maps the alias of an API extension to its name and description.
    """

    name: str
    path: str
    title: str
    table: type[Table] | None = None
    quota: int | None = None
    extensions: dict[str, tuple[str, str]] = field(default_factory=dict)

    def __post_init__(self) -> None:
        if self.table is not None or self.quota is not None:
            _REGISTRY.setdefault(self.name, self)

    @property
    def plural(self) -> str:
        """Return the key of the list in a response."""
        return self.path.rpartition("/")[2].replace("-", "_")


def declared() -> list[Resource]:
    """Return the built-in resources, followed by those of the plug-ins that this process has imported."""
    return list(_REGISTRY.values())


def tables() -> dict[str, Any]:
    """Return the tables with rows that projects own, by their names in messages, such as `security groups`."""
    return {re.sub("[-_/]", " ", one.path): one.table for one in declared() if one.table is not None}


def _built_in(*, name: str, path: str, title: str, table: type[Table]) -> Resource:
    quota = next((one.default for one in SPEC.quotas if one.name == name), None)
    return Resource(name=name, path=path, title=title, table=table, quota=quota)


ADDRESS_GROUP = _built_in(name="address_group", path="address-groups", title="Address group", table=AddressGroupRow)
FLOATING_IP = _built_in(name="floatingip", path="floatingips", title="Floating IP", table=FloatingIpRow)
NETWORK = _built_in(name="network", path="networks", title="Network", table=NetworkRow)
PORT = _built_in(name="port", path="ports", title="Port", table=PortRow)
QOS_POLICY = _built_in(name="policy", path="qos/policies", title="QoS policy", table=QosPolicyRow)
RBAC_POLICY = _built_in(name="rbac_policy", path="rbac-policies", title="RBAC policy", table=RbacPolicyRow)
ROUTER = _built_in(name="router", path="routers", title="Router", table=RouterRow)
SECURITY_GROUP_RULE = _built_in(
    name="security_group_rule", path="security-group-rules", title="Security group rule", table=SecurityGroupRuleRow
)
SECURITY_GROUP = _built_in(
    name="security_group", path="security-groups", title="Security group", table=SecurityGroupRow
)
SUBNET_POOL = _built_in(name="subnetpool", path="subnetpools", title="Subnet pool", table=SubnetPoolRow)
SUBNET = _built_in(name="subnet", path="subnets", title="Subnet", table=SubnetRow)
