"""Asks the cells for a server or a resource that this cloud does not know. Each cell asks its own cells in turn."""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from typing import TypeVar

import gevent

from nova0 import log
from nova0.config import CONF
from nova0.controller.cells import paths
from nova0.controller.cells.parent import mirror
from nova0.controller.cells.parent.client import UPLINK, CellUnreachable, Link
from nova0.controller.cells.routing import SitesNeeded
from nova0.controller.cells.tables import CellRow
from nova0.controller.compute.create import Wanted
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.errors import ApiError
from nova0.controller.services import Services
from nova0.objects.cell import ResourceQuery, ResourceSites
from nova0.system.fair_share import Slots, SlotsBusy

T = TypeVar("T")
MAX_CONCURRENT = 64  # Each look-up sends a request to every cell. One project gets half of these slots.
REFRESH_ATTEMPTS = 3
_UUID = re.compile("[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_slots = Slots(MAX_CONCURRENT)


def find_server(services: Services, server_id: str) -> bool:
    """Return whether a cell has a server, which this cloud then has too.

    Raise CellUnreachable if no cell has it but one did not answer, because a client would take 404 for a deletion.
    """
    cells = services.store.read(CellRow.all) if _UUID.fullmatch(server_id) else []
    if not cells:
        return False
    answers = _ask_all(services, cells, lambda link: refresh(link, services, server_id))
    if services.store.read(lambda: InstanceRow.one("uuid", server_id)):
        return True
    for name, answer in answers.items():
        if isinstance(answer, ApiError):
            raise ApiError(
                503,
                f"Instance {server_id} was not found, but it may be in or below cell {name}, which did not answer.",
                kind="CellUnreachable",
                headers={"Retry-After": "10"},
            )
    return False


def refresh(link: Link, services: Services, server_id: str) -> None:
    """Fetch and apply a cell's current report on a server."""
    store = services.store

    def apply(status: int, body: bytes, asked_at: float) -> bool:
        if status == 404:
            row = InstanceRow.one("uuid", server_id)
            return row is None or mirror.apply_absence(link.name, row, asked_at)
        report = mirror.decode(body, server_id)
        return report is None or mirror.apply(link.name, report, asked_at)

    for _ in range(REFRESH_ATTEMPTS):
        asked_at = store.clock.now()
        response = link.request("GET", f"{UPLINK}/servers/{server_id}", timeout_s=CONF.cells.timeout_s)
        if response.status != 404:
            link.checked(response)
        if store.write(partial(apply, response.status, response.body, asked_at)):
            return


def find_resources(services: Services, ids: list[str]) -> ResourceSites:
    """Return the sites that have these networks, ports, volumes and snapshots."""
    query, timeout_s = ResourceQuery(ids=[id for id in ids if _UUID.fullmatch(id)]), CONF.cells.timeout_s
    cells = services.store.read(CellRow.all) if query.ids else []

    def ask(link: Link) -> ResourceSites:
        return link.call("POST", f"{UPLINK}/resources", query, ResourceSites, timeout_s=timeout_s)

    found: dict[str, str] = {}
    unreachable = None
    for name, answer in _ask_all(services, cells, ask).items():
        if isinstance(answer, ApiError):
            unreachable = name
            continue
        if answer.unreachable_site:
            unreachable = paths.join(name, answer.unreachable_site)
        for id in answer.sites.keys() & query.ids:
            site = paths.join(name, answer.sites[id])
            if found.setdefault(id, site) != site:  # A cell must not capture a server by claiming another's network.
                raise ApiError(409, f"Both cell {found[id]} and cell {site} report that they have {id}.")
    return ResourceSites(sites=found, unreachable_site=unreachable)


def with_resource_sites(services: Services, wanted: Wanted, attempt: Callable[[Wanted], T]) -> T:
    """Call `attempt`. If it needs to know where some resources are, find them and call it again."""
    try:
        return attempt(wanted)
    except SitesNeeded as error:
        answer = find_resources(services, list(error.resources))
        missing = {id: kind for id, kind in error.resources.items() if id not in answer.sites}
        if missing and answer.unreachable_site:
            id, kind = next(iter(missing.items()))
            message = f"{kind.capitalize()} {id} may be in cell {answer.unreachable_site}, which is unreachable."
            raise ApiError(503, message, kind="CellUnreachable") from None
    return attempt(replace(wanted, resource_sites=answer.sites))


def _ask_all(services: Services, cells: list[CellRow], ask: Callable[[Link], T]) -> dict[str, T | ApiError]:
    """Ask all cells at once, and return each one's answer or error. A cell that is known to be down costs no time."""

    def ask_one(cell: CellRow) -> T | ApiError:
        try:
            return ask(Link.of(cell, services.state_dir)) if cell.is_up else CellUnreachable(cell.name)
        except ApiError as error:
            return error

    try:
        with _slots.take(log.current_project(), timeout_s=0):
            calls = {cell.name: gevent.spawn(ask_one, cell) for cell in cells}
            return {name: call.get() for name, call in calls.items()}
    except SlotsBusy:
        raise ApiError(
            503, "Too many requests are searching the cells. Retry shortly.", headers={"Retry-After": "1"}
        ) from None
