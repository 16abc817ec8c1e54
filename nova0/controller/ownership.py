"""Says what projects own, according to the declarations of the services.

The check before a project is deleted, the purge and every confirmation use this module. Call its functions inside a
transaction, except those that take `services`.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import chain

from nova0.controller import hooks
from nova0.controller.db.base_table import Table, placeholders
from nova0.controller.db.sql.connection import DATABASE, Connection
from nova0.controller.hooks import Hook
from nova0.controller.services import Services
from nova0.controller.specs import registry
from nova0.controller.specs.model import Owned
from nova0.objects.cell import MAX_OBSTACLES, MAX_SENTENCE, Inventory
from nova0.objects.fields import one_line

# It receives project IDs and the reachable hosts, and describes why the service could not delete the resources.
OBSTACLES: Hook[[Sequence[str], set[str]], Iterable[str]] = Hook("purge_obstacles")
PLUGIN_RESOURCES: Hook[[], list[Owned]] = Hook("plugin_resources")
IN_CELLS: Hook[[Services, Sequence[str]], dict[str, Inventory]] = Hook("cell_inventories")


def kinds() -> list[Owned]:
    """Return all kinds of resources, in the order in which they can be deleted."""
    return [*chain(*PLUGIN_RESOURCES.each_declared()), *(one for spec in registry.specs()[::-1] for one in spec.owned)]


def ids(kind: Owned, project_ids: Sequence[str]) -> list[str]:
    """Return the IDs of the projects' resources of one kind, in the order in which they can be deleted."""
    kind = kind._replace(live=f"({kind.live}) OR ({kind.lingering})")
    query = f"SELECT {kind.id} {_source(kind, project_ids)} ORDER BY {kind.order}"
    return [id for (id,) in DATABASE.rows(query, project_ids)]


def idle_ids(kind: Owned, project_ids: Sequence[str]) -> list[str]:
    """Return the IDs of the projects' resources of one kind that are not being deleted."""
    return ids(kind._replace(live=f"({kind.live}) AND NOT ({kind.deleting})", lingering="FALSE"), project_ids)


def blocking(project_id: str) -> dict[str, int]:
    """Count the resources in this cloud that prevent the deletion of a project."""
    return {kind.name: _count(kind, [project_id], kind.blocks) for kind in kinds()}


def is_deleting(project_id: str) -> bool:
    """Return whether a resource of the project is about to disappear."""
    return any(_count(kind, [project_id], kind.deleting) for kind in kinds() if kind.deleting != "FALSE")


def of_cloud(store: Connection) -> dict[str, int]:
    """Count the resources of all projects. The store may have an older schema."""
    tables = store.table_names()
    return {
        kind.name: store.rows(f"SELECT count(*) FROM {kind.table} WHERE {kind.live}")[0][0]  # noqa: S608
        for spec in registry.specs()[::-1]
        for kind in spec.owned
        if kind.table in tables
    }


def inventory(services: Services, project_ids: Sequence[str], *, for_parent: bool = False) -> Inventory:
    """Count what the projects own here and in the cells, and find the obstacles to a purge."""
    alive = {status.host for status in services.hosts.all() if status.alive}

    def local() -> Inventory:
        disabled = [kind for spec in registry.specs() if not hooks.is_offered(spec) for kind in spec.owned]
        counted = [kind for kind in kinds() if kind not in disabled and not (for_parent and kind.is_mirrored)]
        resources = {kind.name: _count(kind, project_ids) for kind in counted}
        manual = [kind.name for kind in counted if resources[kind.name] and not kind.delete]
        return Inventory(
            resources=resources,
            blocking={
                kind.name: _count(kind, project_ids, f"({kind.blocks}) AND NOT ({kind.deleting} OR {kind.automatic})")
                for kind in counted
            },
            obstacles=[
                *(f"the {name} of a plug-in must be deleted first" for name in manual),
                *chain(*OBSTACLES.each(project_ids, alive)),
            ],
        )

    resources, blockers, obstacles = Counter[str](), Counter[str](), []
    for site in (services.store.read(local), *IN_CELLS.one(services, project_ids).values()):
        resources.update(site.resources)
        blockers.update(site.blocking)
        obstacles += [one_line(text)[:MAX_SENTENCE] for text in site.obstacles]
    obstacles = list(dict.fromkeys(obstacles))
    if len(obstacles) > MAX_OBSTACLES:
        obstacles[MAX_OBSTACLES - 1 :] = ["there are further obstacles"]
    return Inventory(resources=dict(resources), blocking=dict(blockers), obstacles=obstacles)


def foreign_uses(project_ids: Sequence[str], query: str) -> Iterator[str]:
    """Describe the resources of other projects that use a resource of these projects.

    `query` returns a description of the used resource, its project, a description of the user, and the user's project.
    It can select the IDs of the projects from the table `purged`.
    """
    statement = f"""
        WITH purged AS (SELECT id FROM project WHERE id IN {placeholders(len(project_ids))}),
            uses (used, owner, dependent, other) AS ({query})
        SELECT DISTINCT used, dependent, coalesce(project.name, other) FROM uses LEFT JOIN project ON project.id = other
        WHERE owner IN (SELECT id FROM purged) AND other NOT IN (SELECT id FROM purged) AND other != ''
        ORDER BY 1, 2 LIMIT {MAX_OBSTACLES + 1}
    """  # noqa: S608
    for used, dependent, project in DATABASE.rows(statement, project_ids):
        yield f"{used} is used by {dependent} of project {project}"


def delete_dependents(project_id: str, *, is_reset: bool = False) -> None:
    """Delete the rows that are declared to go with a project, or only those that go with its resources."""
    for spec in filter(hooks.is_used, registry.specs()[::-1]):
        values = (value for module in spec.tables for value in vars(registry.resolve(module)).values())
        tables = {one._meta.table_name: one for one in values if isinstance(one, type) and issubclass(one, Table)}
        for one in spec.dependents:
            if one.on_reset or not is_reset:
                tables[one.table].delete().where(getattr(tables[one.table], one.column) == project_id).execute()


def describe(counts: Mapping[str, int]) -> str:
    """Return a text such as "2 servers, 3 volumes", which is empty if all numbers are zero."""
    return one_line(", ".join(f"{number} {name}" for name, number in counts.items() if number))


def _count(kind: Owned, project_ids: Sequence[str], condition: str = "TRUE") -> int:
    return int(DATABASE.rows(f"SELECT count(*) {_source(kind, project_ids)} AND ({condition})", project_ids)[0][0])


def _source(kind: Owned, project_ids: Sequence[str]) -> str:
    return f'FROM "{kind.table}" WHERE {kind.owner} IN {placeholders(len(project_ids))} AND ({kind.live})'
