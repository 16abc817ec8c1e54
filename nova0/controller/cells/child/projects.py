"""Passes the copies of the parent's projects, security groups, flavors and key pairs to the services that own them."""

from __future__ import annotations

from nova0.controller.caller import Caller
from nova0.controller.cells import paths
from nova0.controller.cells.child.access import require_parent
from nova0.controller.compute import keypairs
from nova0.controller.compute.parent_copies import save_flavor, save_keypair
from nova0.controller.identity.parent_copies import save_project
from nova0.controller.network.service.parent_copies import save_groups
from nova0.controller.quota import limits
from nova0.objects.cell import ProjectCopy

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
