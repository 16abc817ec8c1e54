"""Passes the copies of the parent's projects, security groups, flavors and key pairs to the services that own them."""

from __future__ import annotations

import logging
from collections.abc import Sequence

from nova0.controller import ownership
from nova0.controller.caller import Caller
from nova0.controller.cells import paths
from nova0.controller.cells.child.access import require_parent
from nova0.controller.compute import keypairs
from nova0.controller.compute.parent_copies import save_flavor, save_keypair
from nova0.controller.db.base_table import placeholders
from nova0.controller.db.identity_tables import DomainRow, ProjectRow
from nova0.controller.errors import Conflict, Forbidden
from nova0.controller.identity.parent_copies import delete_project, save_project
from nova0.controller.identity.rows import commit
from nova0.controller.network.service.parent_copies import save_groups
from nova0.controller.quota import limits
from nova0.objects.cell import Inventory, ProjectCopy

LOG = logging.getLogger(__name__)
# The parent enforces these quotas for all sites together. The administrator of a site can set lower ones.
_UNLIMITED = dict.fromkeys(("instances", "cores", "ram"), -1)


def save(caller: Caller, copy: ProjectCopy) -> None:
    domain_id = require_parent(caller)
    fingerprint = keypairs.read_public(copy.keypair.public_key, copy.keypair.type) if copy.keypair else ""

    def transaction() -> list[str]:
        if save_project(copy, domain_id):
            limits.set_limits(copy.id, _UNLIMITED)
        if copy.flavor:
            save_flavor(copy.flavor, copy.id, paths.FLAVOR_PREFIX)
        if copy.keypair and copy.user_id:
            save_keypair(copy.user_id, copy.keypair, fingerprint)
        return save_groups(copy)

    if affected := caller.store.write(transaction):
        caller.services.guests.networks_changed(affected)


def of_parent(caller: Caller, project_ids: Sequence[str]) -> list[str]:
    """Return those projects that belong to the calling parent. Raise Forbidden if this site has disabled one."""
    domain_id = require_parent(caller)
    condition = f"domain_id = ? AND id IN {placeholders(len(project_ids))}"
    domain, rows = caller.store.read(
        lambda: (DomainRow.one("id", domain_id), ProjectRow.where(condition, domain_id, *project_ids))
    )
    for row in rows:
        if not (row.enabled and domain and domain.enabled):
            raise Forbidden(f"The administrator of this site has disabled project {row.name}.")
    return [row.id for row in rows]


def inventory(caller: Caller, project_ids: Sequence[str]) -> Inventory:
    """Return what the parent's projects own at this site and below it."""
    return ownership.inventory(caller.services, of_parent(caller, project_ids), for_parent=True)


def delete(caller: Caller, project_id: str) -> None:
    """Delete the copy of a project that the parent has deleted, unless this site still uses it.

    Raise Conflict while one of its resources is being deleted, so that the parent repeats the request.
    """
    domain_id = require_parent(caller)
    if not caller.store.read(lambda: ProjectRow.where("id = ? AND domain_id = ?", project_id, domain_id)):
        return
    if caller.store.read(lambda: ownership.is_deleting(project_id)):
        raise Conflict("A resource of the project is still being deleted.")
    try:
        commit(caller, lambda: delete_project(project_id))
    except (Conflict, Forbidden) as error:
        LOG.warning("the parent has deleted project %s, but this site keeps it: %s", project_id, error.message)
