"""The tags of roles, policies and instance profiles."""

from __future__ import annotations

from collections.abc import Sequence

from nova0.controller.caller import Caller
from nova0.controller.iam import entities, managed_policies
from nova0.controller.iam.entities import POLICY, PROFILE, ROLE, Item
from nova0.controller.iam.registry import Page, action
from nova0.controller.iam.tables import EntityRow


@action
def tag_role(caller: Caller, role_name: str, tags: list[Item]) -> None:
    _change(ROLE.get(caller.project_id, role_name), added=tags)


@action
def untag_role(caller: Caller, role_name: str, tag_keys: list[str]) -> None:
    _change(ROLE.get(caller.project_id, role_name), removed=tag_keys)


@action
def list_role_tags(caller: Caller, role_name: str, page: Page) -> Item:
    return page.of("Tags", entities.tags_by_key(ROLE.get(caller.project_id, role_name)))


@action
def tag_policy(caller: Caller, policy_arn: str, tags: list[Item]) -> None:
    _change(POLICY.by_arn(caller.project_id, policy_arn), added=tags)


@action
def untag_policy(caller: Caller, policy_arn: str, tag_keys: list[str]) -> None:
    _change(POLICY.by_arn(caller.project_id, policy_arn), removed=tag_keys)


@action
def list_policy_tags(caller: Caller, policy_arn: str, page: Page) -> Item:
    return page.of("Tags", entities.tags_by_key(managed_policies.get(caller.project_id, policy_arn)))


@action
def tag_instance_profile(caller: Caller, instance_profile_name: str, tags: list[Item]) -> None:
    _change(PROFILE.get(caller.project_id, instance_profile_name), added=tags)


@action
def untag_instance_profile(caller: Caller, instance_profile_name: str, tag_keys: list[str]) -> None:
    _change(PROFILE.get(caller.project_id, instance_profile_name), removed=tag_keys)


@action
def list_instance_profile_tags(caller: Caller, instance_profile_name: str, page: Page) -> Item:
    return page.of("Tags", entities.tags_by_key(PROFILE.get(caller.project_id, instance_profile_name)))


def _change(row: EntityRow, *, added: Sequence[Item] = (), removed: Sequence[str] = ()) -> None:
    kept = {key: value for key, value in row.data["tags"].items() if key not in removed}
    entities.update(row, tags=entities.merged_tags(kept, added))
