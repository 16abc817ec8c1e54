"""Chooses the cell for a server: filters remove candidates, and weighers rank the others."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from typing import NamedTuple

from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.controller.cells import paths, topology
from nova0.controller.cells.tables import CellRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.scheduler.values.hints import as_list
from nova0.controller.scheduler.values.versions import satisfies
from nova0.objects.cell import Site
from nova0.objects.server_spec import ServerSpec

declare(
    [
        cfg.FloatOpt(
            "ram_weight_multiplier",
            default=10.0,
            help="Weight of a cell's free memory, counted in servers of the requested flavor. Negative values fill "
            "one cell first.",
        ),
        cfg.FloatOpt("mute_weight_multiplier", default=-10_000.0, help="Weight of a cell that is unreachable."),
        cfg.FloatOpt("offset_weight_multiplier", default=1.0, help="Factor for the weight offset of each cell."),
    ],
    group="cells",
)

# A cell's reported capacity does not include the servers that it has not scheduled yet.
_UNSCHEDULED = "SELECT cell, sum(memory_mb) FROM instance WHERE task_state = 'scheduling' AND vm_state = 'building' "
_UNSCHEDULED += "AND cell IS NOT NULL AND deleted_at IS NULL GROUP BY cell"


class Request(NamedTuple):
    spec: ServerSpec
    target: str  # This is the only site that may get the server, or "".


@dataclass
class Ranking:
    """How a choice came about. A candidate is a cell directly below this cloud, or `local` for its own hosts."""

    sites: int
    removed: dict[str, list[str]] = field(default_factory=dict)  # The keys are filters, and the values are sites.
    weights: dict[str, dict[str, float]] = field(default_factory=dict)  # The keys are candidates, then weighers.
    reachable: set[str] = field(default_factory=set)

    @property
    def order(self) -> list[str]:
        return sorted(self.weights, key=lambda name: -sum(self.weights[name].values()))

    def why_empty(self) -> str:
        return "; ".join(f"{name} excluded {', '.join(sites[:5])}" for name, sites in self.removed.items() if sites)


def _availability_zone(site: Site, request: Request) -> bool:
    zone = request.spec.zone
    return zone is None or paths.contains(zone, site.path) or site.path == request.target == paths.LOCAL


def _target_cell(site: Site, request: Request) -> bool:
    return request.target in ("", site.path)


def _different_cell(site: Site, request: Request) -> bool:
    excluded = as_list(request.spec.hints.get("different_cell"))
    return not any(paths.contains(paths.parse(one), site.path) for one in excluded)


def _image_properties(site: Site, request: Request) -> bool:
    wanted, versions = request.spec.image_properties.get("hypervisor_version_requires"), site.hypervisor_versions
    return not wanted or not versions or any(satisfies(version, wanted) for version in versions)


FILTERS: dict[str, Callable[[Site, Request], bool]] = {
    "availability_zone": _availability_zone,
    "target_cell": _target_cell,
    "different_cell": _different_cell,
    "enabled": lambda site, _: site.is_enabled,
    "has_hosts": lambda site, _: site.hosts > 0,
    "image_properties": _image_properties,
}


def rank(request: Request, alive: Collection[str], tried: Collection[str] = ()) -> Ranking:
    """Rank the candidates that have a site which passes all filters. Call it inside a transaction."""
    cells = {cell.name: cell for cell in CellRow.all()}
    sites = [topology.own_site(alive), *(site for cell in cells.values() for site in topology.sites_in(cell))]
    ranking = Ranking(sites=len(sites))
    sites = [site for site in sites if paths.first(site.path) not in tried]
    for name, passes in FILTERS.items():
        ranking.removed[name] = [site.path for site in sites if not passes(site, request)]
        sites = [site for site in sites if passes(site, request)]
    memory_mb, unscheduled = max(1, request.spec.flavor.memory_mb), dict(DATABASE.rows(_UNSCHEDULED))
    units: dict[str, float] = {}
    for site in sites:
        name = paths.first(site.path)
        units.setdefault(name, -int(unscheduled.get(name, 0)) / memory_mb)
        if site.is_up:
            units[name] += sum(free // memory_mb * hosts for free, hosts in site.free_memory)
            ranking.reachable.add(name)
    options, most = CONF.cells, max([1.0, *units.values()])
    for name, count in units.items():
        ranking.weights[name] = {
            "mute_child": 0.0 if name in ranking.reachable else options.mute_weight_multiplier,
            "ram_by_instance_type": options.ram_weight_multiplier * max(-1.0, count / most),
            "weight_offset": options.offset_weight_multiplier * (cells[name].weight_offset if name in cells else 0.0),
        }
    return ranking
