"""Stores a cell's copies of its parent's flavors and key pairs. Call these functions inside a transaction."""

from __future__ import annotations

import msgspec

from nova0.controller.compute import flavors, keypairs
from nova0.controller.db.compute_tables import FlavorRow, KeypairRow
from nova0.controller.db.identity_tables import UserRow
from nova0.controller.errors import BadRequest, Conflict
from nova0.objects.flavor import Flavor
from nova0.objects.instance import Keypair


def save_flavor(original: Flavor, project_id: str, prefix: str) -> None:
    """Store a flavor as a private one that the project may use. Its ID and its name get the prefix."""
    id, name = prefix + original.flavor_id, prefix + original.name
    if max(len(id), len(name)) > 255:
        raise BadRequest(f"The ID or the name of flavor {original.name} is too long to be copied to a cell.")
    flavor = msgspec.structs.replace(original, flavor_id=id, name=name, is_public=False, disabled=False)
    current, projects = None, set[str]()
    for row in FlavorRow.where("deleted_at IS NULL AND (flavor_id = ? OR name = ?)", id, name):
        if flavors.as_object(row) == flavor:
            current = row
        else:
            projects.update(row.projects if row.flavor_id == id else ())
            flavors.delete(row)
    if current is None:
        FlavorRow.create(**msgspec.structs.asdict(flavor), projects=sorted({*projects, project_id}))
    elif project_id not in current.projects:
        flavors.grant(current, project_id, strict=False)


def save_keypair(user_id: str, key: Keypair, fingerprint: str) -> None:
    """Store or replace a key pair of one of the parent's users."""
    if UserRow.one("id", user_id):
        raise Conflict(f"User {user_id} exists in this cloud and does not belong to the parent.")
    for row in KeypairRow.where("user_id = ? AND name = ?", user_id, key.name):
        if (row.type, row.public_key) == (key.type, key.public_key):
            return
        row.delete_instance()
    keypairs.create(user_id, key.name, key.type, key.public_key, fingerprint)
