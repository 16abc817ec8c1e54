"""Why a server goes where it goes: what each filter leaves and each weigher gives, for a real or a what-if request;
and which servers were asked for, to be replayed."""

from __future__ import annotations

from typing import Any

from nova0.controller import errors
from nova0.controller.api.compute.schemas.server import HINTS
from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.cells import paths, routing, topology
from nova0.controller.cells.parent import selection
from nova0.controller.cells.tables import CellRow
from nova0.controller.compute import flavors
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.errors import ApiError, BadRequest
from nova0.controller.formats import validation as v
from nova0.controller.image import boot_image
from nova0.controller.scheduler import recording
from nova0.controller.scheduler import request as scheduling
from nova0.controller.scheduler.selection import Trace
from nova0.objects.errors import NotSupported, NoValidHost

_TEXT = v.TEXT
_NUMBER = {"type": "string", "maxLength": 33, "pattern": r"[0-9]{1,12}(\.[0-9]{1,20})?"}
_EXPLAIN = v.obj(
    {
        "server": _TEXT,
        "flavor": _TEXT,
        "image": _TEXT,
        "project_id": _TEXT,
        "availability_zone": _TEXT,
        "host": _TEXT,
        "hints": HINTS,
    }
)
_EXPLAIN_RESPONSE = {
    "hosts": object,
    "remedy": str,
    "filters": [{"name": object, "left": object, "removed": object, "lack": object}],
    "order": [{"host": object, "sum": object, "weights": dict}],
    "cells": (dict, None),
}


@route("POST", "/schedule/explain", needs="admin", body=_EXPLAIN, also=(501,), returns=_EXPLAIN_RESPONSE)
def explain(request: Request) -> dict[str, Any]:
    """`server`: an existing one, as it would be placed today; else `flavor`, and what a boot could name."""
    wanted, services = request.body, request.services
    if bool(wanted.get("server")) == bool(wanted.get("flavor")):
        raise BadRequest("Specify either 'server', or 'flavor' with any other boot parameters.")
    if services.placement is None:
        raise ApiError(501, "This process has no scheduler: send the request to the controller.")
    asked = request.store.read(lambda: _of_server(wanted["server"]) if wanted.get("server") else _what_if(request))
    try:
        trace = services.placement.explain(asked)
    except NotSupported as error:
        raise ApiError(501, error.message) from error
    except NoValidHost as error:
        raise ApiError(404, error.message) from error
    return view(trace) | {"cells": _cell_ranking(request, asked)}


def _cell_ranking(request: Request, asked: scheduling.Request) -> dict[str, Any] | None:
    """Return the choice of a cell, which precedes the choice of a host. Return None if this cloud has no cells."""
    if not request.store.read(CellRow.all):
        return None
    is_local = asked.forced_host or asked.wanted_host or any(name in asked.hints for name in routing.HOST_HINTS)
    has_own_zone = asked.zone and not request.store.read(lambda: topology.find_site(asked.zone))
    target = paths.LOCAL if is_local or has_own_zone else paths.parse(str(asked.hints.get("target_cell", "")))
    alive = topology.alive_hosts(request.services)
    ranking = request.store.read(lambda: selection.rank(selection.Request(asked, target), alive))
    return {
        "sites": ranking.sites,
        "filters": [{"name": name, "removed": removed} for name, removed in ranking.removed.items()],
        "order": [
            {"cell": name, "sum": sum(ranking.weights[name].values()), "weights": ranking.weights[name]}
            for name in ranking.order
        ],
    }


@route("GET", "/schedule/load", needs="admin", query={"since": _NUMBER, "marker": _NUMBER}, query_strict="2.1")
def load(request: Request) -> dict[str, Any]:
    """Servers asked for, or there, since a time (seconds since the epoch), in the order in which they were asked
    for. `next` is the marker of the following page, null at the end."""
    since, marker = float(request.query.get("since") or 0), int(float(request.query.get("marker") or 0))
    return request.store.read(lambda: recording.page(since, marker))


@route("GET", "/schedule/hosts", needs="admin", returns={"hosts": object})
def hosts(request: Request) -> dict[str, Any]:
    """Every enabled host as it last described itself, and the metadata of its aggregates."""
    return {"hosts": request.store.read(recording.hosts)}


def view(trace: Trace) -> dict[str, Any]:
    """The trace as it is shown: hosts in order of preference, each with its figures."""
    return {
        "hosts": trace.begun_with,
        "remedy": trace.overcommit.removeprefix(". "),
        "filters": [
            {"name": name, "left": left, "removed": trace.removed.get(name, []), "lack": trace.lacks.get(name)}
            for name, left in trace.filters
        ],
        "order": [
            {
                "host": host,
                "sum": trace.sums[host],
                "weights": {
                    name: {"raw": raw, "scaled": scaled, "weighted": weighted}
                    for name, (raw, scaled, weighted) in trace.weights.get(host, {}).items()
                },
            }
            for host in trace.ranked()
        ],
    }


def _of_server(server_id: str) -> scheduling.Request:
    row = InstanceRow.get_or_none(InstanceRow.uuid == server_id)
    if row is None:
        raise errors.NotFound.of("Instance", server_id)
    return scheduling.Request.of(row)


def _what_if(request: Request) -> scheduling.Request:
    wanted = request.body
    flavor = flavors.find(wanted["flavor"], request.context)
    if flavor is None:
        raise BadRequest(f"Flavor {wanted['flavor']} could not be found.")
    image = boot_image.ref(wanted["image"], request.context) if wanted.get("image") else None
    return scheduling.Request(
        uuid="what-if",
        project_id=wanted.get("project_id") or request.context.project_id,
        flavor=flavors.as_object(flavor),
        image=image,
        zone=wanted.get("availability_zone"),
        wanted_host=wanted.get("host"),
        hints=wanted.get("hints") or {},
        group=scheduling.group_of("what-if", wanted.get("hints") or {}),
    )
