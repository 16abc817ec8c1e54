"""Where volumes are kept: services, hosts, pools with their capabilities, and zones.

Each pool is a service `cinder-volume` on `HOST@BACKEND`; the controller is the `cinder-scheduler`."""

from __future__ import annotations

from collections import Counter, defaultdict
from typing import Any, NoReturn

from nova0.controller.api.request import Request
from nova0.controller.api.volume.service import route
from nova0.controller.api.volume.views import time_of
from nova0.controller.compute.hosts.compute_services import controller_host
from nova0.controller.db.base_table import now
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.errors import BadRequest, NotFound
from nova0.controller.formats import validation as v
from nova0.controller.hosts import zones
from nova0.controller.volume import types
from nova0.controller.volume.scheduler import pool_selection, pools
from nova0.controller.volume.scheduler.pools import PoolView
from nova0.controller.volume.service import pools as service

VOLUME, SCHEDULER = "cinder-volume", "cinder-scheduler"
_WHICH = {"host": v.NAME, "binary": v.NAME, "service": v.NAME}
_REASON = v.obj(_WHICH | {"disabled_reason": v.NAME | {"pattern": v.VISIBLE}}, ["host", "disabled_reason"])
_MISSING = {
    "freeze": "freezing backends; disable the service instead",
    "thaw": "thawing backends",
    "failover": "backend replication",
    "failover_host": "backend replication",
    "get-log": "per-service log levels",
    "set-log": "per-service log levels",
}
_KEPT = """
    SELECT 'volume', project_id, count(*), sum(size_gb) FROM volume WHERE host = ? AND backend = ? GROUP BY project_id
    UNION ALL SELECT 'snapshot', s.project_id, count(*), sum(s.size_gb) FROM volume_snapshot AS s
        JOIN volume AS v ON v.id = s.volume_id WHERE v.host = ? AND v.backend = ? GROUP BY s.project_id
"""
_ENABLE_RESPONSE = {
    "host": object,
    "binary": object,
    "service": object,
    "disabled": object,
    "status": object,
    "disabled_reason": None,
}
_DISABLE_RESPONSE = {"host": object, "binary": object, "service": object, "disabled": object, "status": object}
_HOSTS_RESPONSE = {
    "hosts": [
        {
            "host_name": object,
            "service": object,
            "zone": object,
            "service-status": str,
            "service-state": object,
            "last-update": object,
        }
    ]
}
_HOST_RESPONSE = {"host": [{"resource": {"host": object, "project": object}}]}
_CAPABILITIES_RESPONSE = {
    "namespace": str,
    "display_name": None,
    "description": None,
    "visibility": None,
    "replication_targets": list,
    "properties": {"multiattach": object},
}


@route("GET", "/os-services", needs="admin", query={"host": v.TEXT, "binary": v.TEXT}, returns={"services": list})
def index(request: Request) -> dict[str, Any]:
    host, binary = request.query.get("host"), request.query.get("binary")
    found = [one for one in _services(request) if not host or host in (one["host"], one["host"].partition("@")[0])]
    return {"services": [one for one in found if not binary or binary == one["binary"]]}


@route("PUT", "/os-services/enable", needs="admin", body=v.obj(_WHICH, ["host"]), returns=_ENABLE_RESPONSE)
def enable(request: Request) -> dict[str, Any]:
    service.enable(request, _named(request))
    return _switched(request, disabled=False) | {"disabled_reason": None}


@route("PUT", "/os-services/disable", needs="admin", body=v.obj(_WHICH, ["host"]), returns=_DISABLE_RESPONSE)
@route("PUT", "/os-services/disable-log-reason", needs="admin", body=_REASON, returns=_DISABLE_RESPONSE)
def disable(request: Request) -> dict[str, Any]:
    """It takes no new volumes; those that it has work on. A host's name alone means all its pools."""
    reason = request.body.get("disabled_reason")
    service.disable(request, _named(request), reason)
    return _switched(request, disabled=True) | ({"disabled_reason": reason} if reason else {})


@route("PUT", "/os-services/<action>", needs="admin", body=v.obj({}, extra=True))
def missing(request: Request, action: str) -> NoReturn:
    if action in _MISSING:
        raise BadRequest(f"nova0 does not support {_MISSING[action]}.")
    raise NotFound("Unknown action")


@route("GET", "/os-hosts", needs="admin", query={"zone": v.TEXT}, returns=_HOSTS_RESPONSE)
def hosts(request: Request) -> dict[str, Any]:
    return {
        "hosts": [
            {
                "host_name": one["host"],
                "service": one["binary"],
                "zone": one["zone"],
                "service-status": "available" if one["state"] == "up" else "unavailable",
                "service-state": one["status"],
                "last-update": one["updated_at"],
            }
            for one in _services(request)
            if request.query.get("zone") in (None, one["zone"])
        ]
    }


@route("GET", "/os-hosts/<name>", needs="admin", returns=_HOST_RESPONSE)
def host(request: Request, name: str) -> dict[str, Any]:
    """What it keeps, in all and of each project."""
    view = _pool(request, name)
    kept: dict[str, Counter[str]] = defaultdict(Counter, {"(total)": Counter()})
    where = (view.host, view.pool.backend)
    for what, project_id, count, size_gb in request.store.read(lambda: DATABASE.rows(_KEPT, where * 2)):
        for whose in ("(total)", project_id):
            kept[whose].update({f"{what}_count": int(count), f"total_{what}_gb": int(size_gb)})
    keys = ("volume_count", "total_volume_gb", "snapshot_count", "total_snapshot_gb")
    return {
        "host": [
            {"resource": {"host": name, "project": whose} | {key: str(sums[key]) for key in keys}}
            for whose, sums in kept.items()
        ]
    }


@route("GET", "/scheduler-stats/get_pools", needs="admin", query_open=True, returns={"pools": [{"name": str}]})
def get_pools(request: Request) -> dict[str, Any]:
    """Those that are up and enabled. From 3.28 any capability filters them, from 3.35 `volume_type`."""
    wanted = {
        key: request.query.get(key) or "" for key in request.query if key != "detail" and request.at_least("3.28")
    }
    name, type_name = wanted.pop("name", None), wanted.pop("volume_type", None)
    specs = list(wanted.items())
    if type_name and request.at_least("3.35"):
        specs += request.store.read(lambda: types.find(type_name, request.context)).extra_specs.items()
    found = [view for view in _pools(request) if view.alive and not view.disabled and name in (None, view.name)]
    found = [view for view in found if all(pool_selection.offers(view, key, value) for key, value in specs)]
    if not v.truth(request.query.get("detail")):
        return {"pools": [{"name": view.name} for view in found]}
    return {
        "pools": [
            {"name": view.name, "capabilities": view.capabilities | {"timestamp": time_of(view.reported_at)}}
            for view in found
        ]
    }


@route("GET", "/capabilities/<name>", needs="admin", returns=_CAPABILITIES_RESPONSE)
def capabilities(request: Request, name: str) -> dict[str, Any]:
    has = _pool(request, name).capabilities
    multiattach = {"title": "Multiattach", "description": "Attach a volume to multiple servers.", "type": "boolean"}
    keys = ("pool_name", "volume_backend_name", "vendor_name", "driver_version", "storage_protocol")
    return {key: has[key] for key in keys} | {
        "namespace": f"OS::Storage::Capabilities::{name}",
        "display_name": None,
        "description": None,
        "visibility": None,
        "replication_targets": [],
        "properties": {"multiattach": multiattach},
    }


@route("GET", "/os-availability-zone", returns={"availabilityZoneInfo": object})
def availability_zones(request: Request) -> dict[str, Any]:
    """Those with pools. A zone is available while one of them takes volumes."""
    available: dict[str, bool] = defaultdict(bool)
    for view in _pools(request):
        available[view.zone] |= view.alive and not view.disabled
    found = [{"zoneName": zone, "zoneState": {"available": available[zone]}} for zone in sorted(available)]
    return {"availabilityZoneInfo": found}


def _pools(request: Request) -> list[PoolView]:
    return request.store.read(lambda: pools.everything(request.services.hosts.is_alive))


def _pool(request: Request, name: str) -> PoolView:
    for view in _pools(request):
        if name in (view.service, view.name):
            return view
    raise NotFound.of("Host", name)


def _services(request: Request) -> list[dict[str, Any]]:
    moment = now()
    found: list[dict[str, Any]] = [
        {
            "binary": SCHEDULER,
            "host": controller_host(),
            "zone": zones.default_zone(),
            "status": "enabled",
            "state": "up",
        }
        | {"updated_at": time_of(moment), "disabled_reason": None}
    ]
    for view in _pools(request):
        found.append(
            {
                "binary": VOLUME,
                "host": view.service,
                "zone": view.zone,
                "status": "disabled" if view.disabled else "enabled",
                "state": "up" if view.alive else "down",
                "updated_at": time_of(moment if view.alive else view.reported_at),
                "disabled_reason": view.disabled_reason,
                "frozen": False,
                "replication_status": "disabled",
                "active_backend_id": None,
            }
            | ({"backend_state": view.capabilities["backend_state"]} if request.at_least("3.49") else {})
        )
    return [one | {"cluster": None} for one in found] if request.at_least("3.7") else found


def _named(request: Request) -> list[str]:
    name, binary = request.body["host"], request.body.get("binary") or request.body.get("service")
    if binary == SCHEDULER and name == controller_host():
        raise BadRequest(
            f"{SCHEDULER} is part of the controller and is always enabled. Disable a {VOLUME} service instead."
        )
    if binary == VOLUME and (names := [one.service for one in _pools(request) if name in (one.service, one.host)]):
        return names
    raise NotFound(f"Service {binary} could not be found on host {name}.")


def _switched(request: Request, *, disabled: bool) -> dict[str, Any]:
    status = "disabled" if disabled else "enabled"
    return {"host": request.body["host"], "binary": VOLUME, "service": "", "disabled": disabled, "status": status}
