"""Roles, with their inline and attached policies."""

from __future__ import annotations

from collections.abc import Sequence
from urllib.parse import quote

from nova0.controller.auth.aws_policy import document
from nova0.controller.caller import Caller
from nova0.controller.iam import entities, managed_policies
from nova0.controller.iam.entities import PROFILE, ROLE, Item
from nova0.controller.iam.registry import Page, action
from nova0.controller.iam.tables import EntityRow

MAX_ATTACHED_POLICIES = 10


@action
def create_role(
    caller: Caller,
    role_name: str,
    assume_role_policy_document: str,
    path: str = "/",
    description: str = "",
    max_session_duration: int = 3600,
    tags: Sequence[Item] = (),
) -> Item:
    ROLE.create(caller.project_id, role_name, path, tags, creator=caller.context.user_id, inline={}, attached=[])
    update_assume_role_policy(caller, role_name, assume_role_policy_document)
    update_role(caller, role_name, description, max_session_duration)
    return get_role(caller, role_name)


@action
def get_role(caller: Caller, role_name: str) -> Item:
    return {"Role": describe(ROLE.get(caller.project_id, role_name))}


@action
def list_roles(caller: Caller, page: Page, path_prefix: str = "/") -> Item:
    return page.of("Roles", {row.folded: describe(row) for row in ROLE.all(caller.project_id, path_prefix)})


@action
def update_role(
    caller: Caller, role_name: str, description: str | None = None, max_session_duration: int | None = None
) -> None:
    """Change a role. As on AWS, the session duration does not apply to the keys of instances."""
    if max_session_duration is not None and not 3600 <= max_session_duration <= 43_200:
        raise entities.invalid("MaxSessionDuration must be between 3600 and 43200.")
    changes = {"description": description, "duration": max_session_duration}
    entities.update(
        ROLE.get(caller.project_id, role_name), **{key: one for key, one in changes.items() if one is not None}
    )


@action
def update_role_description(caller: Caller, role_name: str, description: str) -> Item:
    update_role(caller, role_name, description)
    return get_role(caller, role_name)


@action
def update_assume_role_policy(caller: Caller, role_name: str, policy_document: str) -> None:
    row = ROLE.get(caller.project_id, role_name)
    entities.update(row, trust=policy_document, is_assumable=document.trusts_instances(policy_document))


@action
def delete_role(caller: Caller, role_name: str) -> None:
    row = ROLE.get(caller.project_id, role_name)
    if row.data["inline"] or row.data["attached"]:
        raise entities.in_use(row, "delete or detach its policies")
    if profiles_of(row):
        raise entities.in_use(row, "remove it from its instance profiles")
    row.delete_instance()


@action
def put_role_policy(caller: Caller, role_name: str, policy_name: str, policy_document: str) -> None:
    row = ROLE.get(caller.project_id, role_name)
    entities.check_name(policy_name)
    document.parse(policy_document)
    inline = row.data["inline"] | {policy_name: policy_document}
    if len("".join(inline.values()).encode()) > document.MAX_BYTES:
        raise entities.too_many(f"The inline policies of a role can have at most {document.MAX_BYTES} bytes together.")
    entities.update(row, inline=inline)


@action
def get_role_policy(caller: Caller, role_name: str, policy_name: str) -> Item:
    row = _with_policy(caller, role_name, "inline", policy_name)
    return {"RoleName": row.name, "PolicyName": policy_name, "PolicyDocument": quote(row.data["inline"][policy_name])}


@action
def list_role_policies(caller: Caller, role_name: str, page: Page) -> Item:
    return page.of("PolicyNames", {name: name for name in ROLE.get(caller.project_id, role_name).data["inline"]})


@action
def delete_role_policy(caller: Caller, role_name: str, policy_name: str) -> None:
    row = _with_policy(caller, role_name, "inline", policy_name)
    entities.update(row, inline={name: text for name, text in row.data["inline"].items() if name != policy_name})


@action
def attach_role_policy(caller: Caller, role_name: str, policy_arn: str) -> None:
    row = ROLE.get(caller.project_id, role_name)
    managed_policies.get(caller.project_id, policy_arn)
    if len(attached := sorted({*row.data["attached"], policy_arn})) > MAX_ATTACHED_POLICIES:
        raise entities.too_many(f"A role can have at most {MAX_ATTACHED_POLICIES} attached policies.")
    entities.update(row, attached=attached)


@action
def list_attached_role_policies(caller: Caller, role_name: str, page: Page, path_prefix: str = "/") -> Item:
    items = {
        arn: {"PolicyName": policy.name, "PolicyArn": arn}
        for arn in ROLE.get(caller.project_id, role_name).data["attached"]
        if (policy := managed_policies.get(caller.project_id, arn)).data["path"].startswith(path_prefix)
    }
    return page.of("AttachedPolicies", items)


@action
def detach_role_policy(caller: Caller, role_name: str, policy_arn: str) -> None:
    row = _with_policy(caller, role_name, "attached", policy_arn)
    entities.update(row, attached=[arn for arn in row.data["attached"] if arn != policy_arn])


def describe(row: EntityRow) -> Item:
    return entities.summary(row) | {
        "AssumeRolePolicyDocument": quote(row.data["trust"]),
        "Description": row.data["description"] or None,
        "MaxSessionDuration": row.data["duration"],
    }


def profiles_of(role: EntityRow) -> list[EntityRow]:
    return [row for row in PROFILE.all(role.project_id) if row.data["role"] == role.id]


def _with_policy(caller: Caller, role_name: str, kind: str, policy: str) -> EntityRow:
    if policy not in (row := ROLE.get(caller.project_id, role_name)).data[kind]:
        raise entities.not_found(f"{kind} policy {policy} of the role {role_name}")
    return row
