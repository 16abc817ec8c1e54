"""Instance profiles, each of which contains at most one role."""

from __future__ import annotations

from collections.abc import Sequence

from nova0.controller.caller import Caller
from nova0.controller.iam import entities
from nova0.controller.iam.actions import roles
from nova0.controller.iam.entities import PROFILE, ROLE, Item
from nova0.controller.iam.registry import Page, action
from nova0.controller.iam.tables import EntityRow


@action
def create_instance_profile(
    caller: Caller, instance_profile_name: str, path: str = "/", tags: Sequence[Item] = ()
) -> Item:
    return {"InstanceProfile": _describe(PROFILE.create(caller.project_id, instance_profile_name, path, tags, role=""))}


@action
def get_instance_profile(caller: Caller, instance_profile_name: str) -> Item:
    return {"InstanceProfile": _describe(PROFILE.get(caller.project_id, instance_profile_name))}


@action
def list_instance_profiles(caller: Caller, page: Page, path_prefix: str = "/") -> Item:
    rows = PROFILE.all(caller.project_id, path_prefix)
    return page.of("InstanceProfiles", {row.folded: _describe(row) for row in rows})


@action
def list_instance_profiles_for_role(caller: Caller, role_name: str, page: Page) -> Item:
    rows = roles.profiles_of(ROLE.get(caller.project_id, role_name))
    return page.of("InstanceProfiles", {row.folded: _describe(row) for row in rows})


@action
def delete_instance_profile(caller: Caller, instance_profile_name: str) -> None:
    row = PROFILE.get(caller.project_id, instance_profile_name)
    if row.data["role"]:
        raise entities.in_use(row, "remove its role")
    row.delete_instance()


@action
def add_role_to_instance_profile(caller: Caller, instance_profile_name: str, role_name: str) -> None:
    row = PROFILE.get(caller.project_id, instance_profile_name)
    if row.data["role"]:
        raise entities.too_many("An instance profile can contain only one role.")
    entities.update(row, role=ROLE.get(caller.project_id, role_name).id, added_by=caller.context.user_id)


@action
def remove_role_from_instance_profile(caller: Caller, instance_profile_name: str, role_name: str) -> None:
    row = PROFILE.get(caller.project_id, instance_profile_name)
    if row.data["role"] != ROLE.get(caller.project_id, role_name).id:
        raise entities.not_found(f"role {role_name} in the instance profile {row.name}")
    entities.update(row, role="")


def _describe(row: EntityRow) -> Item:
    return entities.summary(row) | {
        "Roles": [roles.describe(one) for one in EntityRow.where("id = ?", row.data["role"])]
    }
