"""Describes this cloud's place in the tree and the sites below it. Call these functions inside a transaction."""

from __future__ import annotations

import uuid
from collections import Counter
from collections.abc import Collection

import msgspec

from nova0.controller.cells import paths
from nova0.controller.cells.tables import CellRow
from nova0.controller.db.compute_tables import HostRow, InstanceRow
from nova0.controller.db.operation_tables import FactRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.services import Services
from nova0.controller.specs import registry
from nova0.objects.cell import MAX_DEPTH, Site

MEMORY_BITS = 4  # Free memory is rounded down to this many significant bits, which keeps the summary small.
MAX_SAMPLED_HOSTS = 100  # The hypervisor versions come from this many hosts, because reading one is slow.
_ID, _PARENT = "cloud_id", "parent"
_USABLE = "NOT disabled AND NOT forced_down"


class Parent(msgspec.Struct, frozen=True, kw_only=True):
    """The link to the cloud above this one."""

    name: str  # The parent calls this cell by that name.
    ancestors: list[str]
    secret_digest: str
    linked_at: float

    @property
    def id(self) -> str:
        """Return the parent's ID, which is also the ID of the domain that holds its projects."""
        return self.ancestors[-1]


def own_id() -> str:
    """Return this cloud's ID, or "" if it has never been linked."""
    row = FactRow.one("name", _ID)
    return str(row.value) if row else ""


def ensure_id() -> str:
    if not (id := own_id()):
        FactRow.put(name=_ID, value=(id := uuid.uuid4().hex))
    return id


def parent() -> Parent | None:
    row = FactRow.one("name", _PARENT)
    return msgspec.convert(row.value, Parent) if row else None


def set_parent(link: Parent | None) -> None:
    if link is None:
        FactRow.delete().where(FactRow.name == _PARENT).execute()
    else:
        FactRow.put(name=_PARENT, value=msgspec.to_builtins(link))


def lineage() -> list[str]:
    """Return the IDs of the clouds from the top of the tree down to this one."""
    link = parent()
    return [*(link.ancestors if link else ()), own_id()]


def problem_with(sites: list[Site], above: list[str]) -> str:
    """Return why a cell's list of sites is unacceptable, or "". `above` is this cloud's lineage."""
    if sites[0].path != paths.LOCAL or any(paths.LOCAL in site.path.split("/") for site in sites[1:]):
        return "its list of sites is invalid"
    if any(site.id in above for site in sites):
        return "the cells form a cycle"
    if len(above) + max((site.path.count("/") + 1 for site in sites[1:]), default=0) > MAX_DEPTH:
        return f"cells can be nested at most {MAX_DEPTH} levels deep"
    return ""


def alive_hosts(services: Services) -> set[str]:
    """Return the hosts that answer. This function needs no transaction."""
    return {status.host for status in services.hosts.all() if status.alive}


def own_site(alive: Collection[str]) -> Site:
    """Return the capacity of this cloud's own hosts."""
    rows = DATABASE.rows(f"SELECT host, memory_mb - memory_mb_used FROM host WHERE {_USABLE}")  # noqa: S608
    free = Counter(_rounded(max(0, int(mb))) for host, mb in rows if host in alive)
    sample = HostRow.where(f"{_USABLE} ORDER BY id LIMIT {MAX_SAMPLED_HOSTS}", names=("state",))
    versions = {row.state.get("hypervisor_version") for row in sample}
    return Site(
        apis=tuple(sorted(registry.per_site_apis())),
        path=paths.LOCAL,
        id=own_id(),
        hosts=len(rows),
        free_memory=sorted(free.items()),
        hypervisor_versions=sorted(one for one in versions if isinstance(one, int))[-32:],
    )


def sites_in(cell: CellRow) -> list[Site]:
    """Return a cell and the sites below it, with paths and states as seen from this cloud."""
    return [
        msgspec.structs.replace(
            site,
            path=paths.join(cell.name, site.path),
            is_up=site.is_up and cell.is_up,
            is_enabled=site.is_enabled and cell.is_enabled,
        )
        for site in cell.sites
    ]


def sites_below() -> list[Site]:
    return [site for cell in CellRow.all() for site in sites_in(cell)]


def find_site(path: str | None) -> Site | None:
    """Return the site below this cloud that has this path. An availability zone of that name stands for the site."""
    cell = CellRow.one("name", paths.first(path)) if path else None
    return next((site for site in sites_in(cell) if site.path == path), None) if cell else None


def site_of(server: InstanceRow) -> str:
    """Return the path of the site that has a server."""
    if not server.cell:
        return paths.LOCAL
    return paths.join(server.cell, server.cell_report.site if server.cell_report else paths.LOCAL)


def _rounded(number: int) -> int:
    shift = max(0, number.bit_length() - MEMORY_BITS)
    return number >> shift << shift
