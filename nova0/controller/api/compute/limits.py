"""Absolute limits of a project and what it uses. Rate limits: none, so the list is empty."""

from __future__ import annotations

from typing import Any

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.errors import Forbidden
from nova0.controller.formats import validation as v
from nova0.controller.network import quotas as network_quotas
from nova0.controller.network import resources
from nova0.controller.quota import limits
from nova0.controller.quota.limits import Used

_QUERY = {"reserved": v.TEXT, "tenant_id": v.TEXT}


@route(
    "GET",
    "/limits",
    needs="any",
    query=_QUERY,
    query_strict="2.75",
    returns={"limits": {"rate": list, "absolute": object}},
)
def show(request: Request) -> dict[str, Any]:
    """`tenant_id` of another project is for admins."""
    project = request.query.get("tenant_id") or request.context.project_id
    if project != request.context.project_id and not request.context.is_admin:
        raise Forbidden("Policy doesn't allow os_compute_api:limits:other_project to be performed.")
    quota, used = request.store.read(lambda: (limits.limits_of(project), limits.used_by(project)))
    absolute = _absolute(request, quota, used)
    if not request.at_least("2.36"):
        absolute |= request.store.read(lambda: _floating(project))
    return {"limits": {"rate": [], "absolute": absolute}}


def _floating(project_id: str) -> dict[str, int]:
    return {
        "maxTotalFloatingIps": network_quotas.of_project(project_id)[resources.FLOATING_IP.name],
        "totalFloatingIpsUsed": network_quotas.used(project_id, resources.FLOATING_IP),
    }


def _absolute(request: Request, quota: dict[str, int], used: Used) -> dict[str, int]:
    view = {
        "maxTotalInstances": quota["instances"],
        "maxTotalCores": quota["cores"],
        "maxTotalRAMSize": quota["ram"],
        "maxTotalKeypairs": quota["key_pairs"],
        "maxServerMeta": quota["metadata_items"],
        "maxServerGroups": quota["server_groups"],
        "maxServerGroupMembers": quota["server_group_members"],
        "totalInstancesUsed": used.instances,
        "totalCoresUsed": used.cores,
        "totalRAMUsed": used.ram,
        "totalServerGroupsUsed": used.server_groups,
    }
    if not request.at_least("2.36"):  # the network service counts these; Nova shows it unlimited
        view |= {
            "maxSecurityGroups": -1,
            "maxSecurityGroupRules": -1,
            "totalSecurityGroupsUsed": 0,
        }
    if not request.at_least("2.39"):
        view["maxImageMeta"] = quota["metadata_items"]
    if not request.at_least("2.57"):
        view["maxPersonality"] = quota["injected_files"]
        view["maxPersonalitySize"] = quota["injected_file_content_bytes"]
    return view
