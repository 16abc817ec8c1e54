"""Counts the Kubernetes Services of the type LoadBalancer that still fit a project's quotas."""

from __future__ import annotations

import shlex
from typing import NamedTuple

from nova0.cli.cloud.cloud import Cloud

# A new security group has two default rules, which the controller manager deletes after it has added its own.
_EXTRA_RULES = 2
_BALANCER_PARTS = {
    "loadbalancer": "loadbalancers",
    "listener": "listeners",
    "pool": "pools",
    "healthmonitor": "healthmonitors",
}


class _Quota(NamedTuple):
    limit: int
    used: int


def note(cloud: Cloud, cell: str | None, *, has_floating_ips: bool) -> str:
    """Say how many Services with one port fit. Add the command that raises the quotas if they are what stops them."""
    quotas = _limited_quotas(cloud.in_region(cell) if cell else cloud, has_floating_ips)
    if not quotas:
        return "no quota limits the number of Services of the type LoadBalancer"
    free = {name: max(0, one.limit - one.used) for name, one in quotas.items()}
    fitting = min(free.values())
    limiting = " and ".join(name for name in free if free[name] == fitting)
    text = f"the project's quotas allow {fitting} more Services of the type LoadBalancer, because of {limiting}"
    # The goal is to let the project use all of its load balancers, or else to leave room for ten Services.
    goal = max(free.get("lb_loadbalancer", 0), 10)
    if fitting >= goal:
        return text
    limits = [f"{name}={one.used + goal}" for name, one in quotas.items() if free[name] < goal]
    command = shlex.join(["nova0", "quota", cloud.project_id, *limits])
    return cloud.qualify_hints(f"{text}. For {goal}, an administrator{' of the cell' if cell else ''} runs `{command}`")


def _limited_quotas(cloud: Cloud, has_floating_ips: bool) -> dict[str, _Quota]:
    """Return the limited quotas of which each Service takes one. These calls also work in the region of a cell."""
    network = cloud.get("network", f"/quotas/{cloud.project_id}/details")["quota"]
    names = ("security_group", "security_group_rule", "port", *(["floatingip"] if has_floating_ips else []))
    quotas = {
        name: _Quota(one["limit"], one["used"] + (_EXTRA_RULES if name == "security_group_rule" else 0))
        for name in names
        if (one := network[name])["limit"] >= 0
    }
    limits = cloud.get("load-balancer", f"/quotas/{cloud.project_id}")["quota"]
    for name, plural in _BALANCER_PARTS.items():
        if limits[name] >= 0:
            listed = cloud.pages("load-balancer", f"/{plural}", plural, project_id=cloud.project_id)
            quotas[f"lb_{name}"] = _Quota(limits[name], sum(1 for _ in listed))
    return quotas
