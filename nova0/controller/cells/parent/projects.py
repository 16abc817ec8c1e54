"""Counts and deletes what projects own in the cells. Call these functions outside a transaction."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Sequence

from gevent.pool import Pool
from msgspec.structs import replace

from nova0.controller.cells.parent.client import UPLINK, CellRefusal, CellUnreachable, Link
from nova0.controller.cells.parent.copies import PROJECT
from nova0.controller.cells.tables import CellCopyRow
from nova0.controller.db.base_table import placeholders
from nova0.controller.services import Services
from nova0.objects.cell import Inventory, Projects, PurgeProgress
from nova0.objects.fields import one_line

MAX_CONCURRENT = 16


def by_cell(services: Services, project_ids: Sequence[str]) -> dict[str, Projects]:
    """Return the cells that may have a copy of one of the projects, each with its share of them."""
    condition, found = f"kind = ? AND id IN {placeholders(len(project_ids))} ORDER BY cell", defaultdict(list)
    for row in services.store.read(lambda: CellCopyRow.where(condition, PROJECT, *project_ids)):
        found[row.cell].append(row.id)
    return {cell: Projects(project_ids=ids) for cell, ids in found.items()}


def inventories(services: Services, project_ids: Sequence[str]) -> dict[str, Inventory]:
    """Return the inventory of each cell that has one of the projects. A cell that gives none is an obstacle."""
    cells = by_cell(services, project_ids)

    def fetch(cell: str) -> Inventory:
        try:
            link = Link.to(cell, services.store, services.state_dir)
            found = link.call("POST", f"{UPLINK}/inventory", cells[cell], Inventory)
        except CellUnreachable:
            return Inventory(obstacles=[f"cell {cell} is unreachable (wait for it, or see `nova0 cell rm --help`)"])
        except CellRefusal as error:
            outdated = f"cell {cell} must be upgraded before its resources can be counted"
            return Inventory(obstacles=[outdated if error.code == 404 else error.message.rstrip(".")])
        return replace(found, obstacles=[f"in cell {cell}, {one_line(text)}" for text in found.obstacles])

    return dict(zip(cells, Pool(MAX_CONCURRENT).map(fetch, cells), strict=True))


def purge(services: Services, cell: str, projects: Projects, purge_id: str) -> PurgeProgress:
    """Have a cell delete the projects' resources, and return its progress. Raise CellUnreachable or CellRefusal."""
    link = Link.to(cell, services.store, services.state_dir)
    return link.call("PUT", f"{UPLINK}/purges/{purge_id}", projects, PurgeProgress)
