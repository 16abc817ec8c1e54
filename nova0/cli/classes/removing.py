"""Deleting a class with all that its projects have. A run that was cut short is repeated."""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from nova0.cli.classes.members import Members
from nova0.cli.cloud.cloud import Cloud, NotFound
from nova0.cli.failure import Failure
from nova0.controller.compute.expiry import times

SERVERS_GONE_WITHIN_S = 120.0
KINDS = {  # in the order in which they can go: service, path, the filter by project, and more filters
    "servers": (
        "compute",
        "/servers",
        "project_id",
        [{"all_tenants": 1}, {"all_tenants": 1, "status": "SOFT_DELETED"}],
    ),
    "volumes": ("block-storage", "/volumes", "project_id", [{"all_tenants": 1}]),
    "backups": ("block-storage", "/backups", "project_id", [{"all_tenants": 1}]),  # the newest first: before parents
    "images": ("image", "/images", "owner", [{"visibility": "all"}, {"visibility": "all", "os_hidden": "true"}]),
    "floatingips": ("network", "/floatingips", "project_id", [{}]),
    "routers": ("network", "/routers", "project_id", [{}]),
    "ports": ("network", "/ports", "project_id", [{}]),
    "networks": ("network", "/networks", "project_id", [{}]),
    "subnetpools": ("network", "/subnetpools", "project_id", [{}]),
    "security_groups": ("network", "/security-groups", "project_id", [{}]),
    "address_groups": ("network", "/address-groups", "project_id", [{}]),
    "policies": ("network", "/qos/policies", "project_id", [{}]),
}


def owned(admin: Cloud, members: Members, kind: str) -> list[str]:
    """Ids of what its projects have of one of KINDS."""
    service, path, by, searches = KINDS[kind]
    queries: list[dict[str, Any]] = [{by: one["id"], **more} for one in members.projects.values() for more in searches]  # type: ignore[attr-defined]
    return list({one["id"]: None for query in queries for one in admin.pages(service, path, kind, **query)})


def remove(admin: Cloud, members: Members, begun: Callable[[str], None]) -> None:
    """Raises Failure."""
    members.expire(admin, times.written(0))  # nobody makes more meanwhile
    for kind, (service, path, *_) in KINDS.items():
        begun(kind.replace("_", " "))
        for id in owned(admin, members, kind):
            with suppress(NotFound):
                _delete(admin, service, f"{path}/{id}")
        deadline = time.monotonic() + SERVERS_GONE_WITHIN_S
        while kind in ("servers", "volumes") and (left := owned(admin, members, kind)):
            if time.monotonic() > deadline:
                where = "nova0 ps --all" if kind == "servers" else f"{admin.openstack} volume list --all-projects"
                raise Failure(f"{len(left)} {kind} have not been deleted yet: see `{where}`")
            time.sleep(0.2)  # polling: as any client of the API
    for kind, named in (("projects", members.projects), ("users", members.users)):
        begun(kind)
        for one in named.values():
            admin.delete("identity", f"/{kind}/{one['id']}")


def _delete(admin: Cloud, service: str, path: str) -> None:
    if service == "compute":
        admin.post(service, f"{path}/action", {"forceDelete": None})
        return
    if path.startswith("/backups/"):
        admin.post(service, f"{path}/action", {"os-force_delete": None})
        return
    if service == "block-storage":
        whole, version = {"cascade": "true", "force": "true"}, {"OpenStack-API-Version": "volume 3.23"}
        admin.ask("DELETE", service, path, params=whole, headers=version)
        return
    if service == "image":
        change = [{"op": "replace", "path": "/protected", "value": False}]
        patch = {"Content-Type": "application/openstack-images-v2.1-json-patch"}
        admin.ask("PATCH", service, path, json=change, headers=patch)
    if path.startswith("/floatingips/"):
        for forwarding in list(admin.pages(service, f"{path}/port_forwardings", "port_forwardings")):
            admin.delete(service, f"{path}/port_forwardings/{forwarding['id']}")
    if path.startswith("/routers/"):
        admin.ask("PUT", service, path, json={"router": {"routes": []}})
        interfaces = {"device_id": path.rpartition("/")[2], "device_owner": "network:router_interface"}
        for port in list(admin.pages(service, "/ports", "ports", **interfaces)):
            admin.ask("PUT", service, f"{path}/remove_router_interface", json={"port_id": port["id"]})
    admin.delete(service, path)
