"""Copies projects, security groups, flavors and key pairs to a cell, and keeps the copies current.

A request creates the copies that it needs, but only the monitor updates them. An older version of a security group can
therefore not overtake a newer one.
"""

from __future__ import annotations

import logging
from collections import defaultdict
from collections.abc import Iterable, Iterator
from functools import partial
from types import NoneType

import msgspec

from nova0.controller.auth import expiry
from nova0.controller.cells.parent.client import UPLINK, CellRefusal, CellUnreachable, Link
from nova0.controller.cells.tables import CellCopyRow, CellRow
from nova0.controller.db.identity_tables import ProjectRow
from nova0.controller.db.network_tables import AddressGroupRow, SecurityGroupRow, SecurityGroupRuleRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import Store
from nova0.controller.errors import BadRequest
from nova0.controller.network import groups
from nova0.objects.cell import Group, ProjectCopy, Rule
from nova0.objects.flavor import Flavor
from nova0.objects.instance import Keypair

LOG = logging.getLogger(__name__)
PROJECT, GROUP, IMAGE = "project", "group", "image"
_GROUP_VERSIONS = """
    SELECT cell_copy.id, cell_copy.project_id, version, security_group.revision,
        (SELECT coalesce(sum(address_group.revision), 0) FROM security_group_rule
            JOIN address_group ON address_group.id = remote_address_group_id WHERE security_group_id = cell_copy.id)
    FROM cell_copy LEFT JOIN security_group ON security_group.id = cell_copy.id WHERE cell = ? AND kind = 'group'
"""
_PROJECT_VERSIONS = """
    SELECT cell_copy.id, version, name, extra FROM cell_copy LEFT JOIN project ON project.id = cell_copy.id
    WHERE cell = ? AND kind = 'project'
"""
_DELETED_IMAGES = """
    SELECT id FROM cell_copy WHERE cell = ? AND kind = 'image'
    AND NOT EXISTS (SELECT 1 FROM image WHERE image.id = cell_copy.id AND deleted_at IS NULL)
"""


def send(
    link: Link,
    store: Store,
    project_id: str,
    *,
    security_groups: Iterable[str] = (),
    flavor: Flavor | None = None,
    keypair: tuple[str, Keypair] | None = None,
    creates_default: bool = True,
) -> None:
    """Give a cell a project and these resources. The groups are names or IDs, and unknown ones are left out.

    `keypair` is the ID of a user and that user's key. `creates_default` creates a missing default security group.
    """
    named = list(security_groups)

    def prepare() -> ProjectCopy:
        project = ProjectRow.one("id", project_id)
        if project is None:
            raise BadRequest(f"Project {project_id} no longer exists.")
        if creates_default:
            groups.default_group(project_id)
        rows = SecurityGroupRow.where("project_id = ?", project_id)
        wanted = [row.id for row in rows if row.name == groups.DEFAULT or row.name in named or row.id in named]
        message = _describe(project, wanted)
        record(link.name, PROJECT, project_id, project_id)
        for group in message.groups:
            record(link.name, GROUP, group.id, project_id)
        return message

    user_id, key = keypair or (None, None)
    message = msgspec.structs.replace(store.write(prepare), flavor=flavor, user_id=user_id, keypair=key)
    link.call("PUT", f"{UPLINK}/project", message, NoneType)


def ensure_project(link: Link, store: Store, project_id: str, *, creates_default: bool) -> None:
    """Give a cell a project and its default security group, unless the cell has confirmed that it has them."""

    def is_confirmed() -> bool:
        default = SecurityGroupRow.where("project_id = ? AND name = ?", project_id, groups.DEFAULT)
        if creates_default and not default:
            return False
        wanted = [(PROJECT, project_id), *((GROUP, row.id) for row in default)]
        condition = "cell = ? AND kind = ? AND id = ? AND version != ''"
        return all(CellCopyRow.where(condition, link.name, kind, id) for kind, id in wanted)

    if not store.read(is_confirmed):
        send(link, store, project_id, creates_default=creates_default)


def record(cell: str, kind: str, id: str, project_id: str) -> None:
    """Note in a transaction that a cell is about to get a copy."""
    if CellRow.one("name", cell) is None:
        raise CellUnreachable(cell)
    CellCopyRow.insert(cell=cell, kind=kind, id=id, project_id=project_id).on_conflict_ignore().execute()


class Updater:
    """Sends one cell the changes of the resources that it has copies of."""

    def __init__(self, cell: str, store: Store) -> None:
        self._cell, self._store = cell, store
        self._refusals: dict[str, str] = {}  # It has the last refusal for each project, which is logged only once.

    def run(self, link: Link, timeout_s: float) -> None:
        stale, deleted_images = self._store.read(self._find_stale)
        for project_id, versions in stale.items():
            message = self._store.read(partial(_describe_update, project_id, versions))
            try:
                if message:
                    link.call("PUT", f"{UPLINK}/project", message, NoneType, timeout_s=timeout_s)
                else:
                    _delete_project(link, project_id, timeout_s)
            except CellRefusal as error:
                if self._refusals.get(project_id) != error.message:
                    LOG.warning("the copy of project %s cannot be updated: %s", project_id, error.message)
                self._refusals[project_id] = error.message
                continue
            self._store.write(partial(self._confirm, project_id, versions, message))
        for id in deleted_images:
            link.call("DELETE", f"{UPLINK}/images/{id}", None, NoneType, timeout_s=timeout_s)
            self._store.write(partial(self._confirm, "", {(IMAGE, id): None}, None))

    def _find_stale(self) -> tuple[dict[str, dict[tuple[str, str], str | None]], list[str]]:
        """Return each project's outdated copies with their current versions, and the deleted images.

        The version of a deleted resource is None.
        """
        stale: dict[str, dict[tuple[str, str], str | None]] = defaultdict(dict)
        for id, copied, name, extra in DATABASE.rows(_PROJECT_VERSIONS, [self._cell]):
            if copied != (version := name and f"{expiry.of(ProjectRow.extra.python_value(extra))} {name}"):
                stale[id][PROJECT, id] = version
        for id, project_id, copied, revision, addresses in DATABASE.rows(_GROUP_VERSIONS, [self._cell]):
            if copied != (version := None if revision is None else f"{revision} {addresses}"):
                stale[project_id][GROUP, id] = version
        return stale, [id for (id,) in DATABASE.rows(_DELETED_IMAGES, [self._cell])]

    def _confirm(self, project_id: str, versions: dict[tuple[str, str], str | None], sent: ProjectCopy | None) -> None:
        for group in sent.groups if sent else ():  # A new rule may have named a group that was not copied before.
            record(self._cell, GROUP, group.id, project_id)
        for (kind, id), version in versions.items():
            if version is None:
                CellCopyRow.delete_by_id((self._cell, kind, id))
            else:
                CellCopyRow.change({"cell": self._cell, "kind": kind, "id": id}, version=version)


def _delete_project(link: Link, project_id: str, timeout_s: float) -> None:
    """Have a cell delete its copy of a deleted project. A cell of an earlier release keeps it."""
    try:
        link.call("DELETE", f"{UPLINK}/projects/{project_id}", None, NoneType, timeout_s=timeout_s)
    except CellRefusal as error:
        if error.code != 404:
            raise


def _describe_update(project_id: str, versions: dict[tuple[str, str], str | None]) -> ProjectCopy | None:
    """Return the message that updates these copies, or None if the project was deleted."""
    project = ProjectRow.one("id", project_id)
    if project is None:
        return None
    changed = {id: version for (kind, id), version in versions.items() if kind == GROUP}
    message = _describe(project, [id for id, version in changed.items() if version])
    deleted = [id for id, version in changed.items() if version is None]
    return msgspec.structs.replace(message, is_update=True, deleted_groups=deleted)


def _describe(project: ProjectRow, group_ids: list[str]) -> ProjectCopy:
    """Return a project with these groups, and with the groups that their rules refer to."""
    own = {row.id: row for row in SecurityGroupRow.where("project_id = ?", project.id)}
    found: dict[str, Group] = {}
    pending = [id for id in group_ids if id in own]
    while pending:
        if (row := own[pending.pop()]).id not in found:
            # A rule for another project's group is left out, which allows less traffic and never more.
            rules = [rule for rule in _rules(row.id) if rule.remote_group_id in (None, *own)]
            pending += [rule.remote_group_id for rule in rules if rule.remote_group_id]
            description = row.description[:255]
            found[row.id] = Group(id=row.id, name=row.name, description=description, stateful=row.stateful, rules=rules)
    return ProjectCopy(id=project.id, name=project.name, expires_at=expiry.of(project.extra), groups=[*found.values()])


def _rules(group_id: str) -> Iterator[Rule]:
    """Yield the rules of a group. A rule for an address group becomes one rule for each of its ranges."""
    for row in SecurityGroupRuleRow.where("security_group_id = ? ORDER BY created_at, id", group_id):
        rule = Rule(remote_group_id=row.remote_group_id, **{name: getattr(row, name) for name in groups.COPIED})
        if not row.remote_address_group_id:
            yield rule
        elif addresses := AddressGroupRow.one("id", row.remote_address_group_id):
            ranges = [one for one in addresses.addresses if (":" in one) == (row.ethertype == "IPv6")]
            yield from (msgspec.structs.replace(rule, remote_ip_prefix=one) for one in ranges)
