"""Managed policies and their versions."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence
from urllib.parse import quote

from nova0.controller.auth.aws_policy import document
from nova0.controller.caller import Caller
from nova0.controller.db.base_table import now
from nova0.controller.errors import AwsError
from nova0.controller.formats.times import timestamp
from nova0.controller.iam import entities, managed_policies
from nova0.controller.iam.entities import POLICY, ROLE, Item
from nova0.controller.iam.registry import Page, action
from nova0.controller.iam.tables import EntityRow

MAX_VERSIONS = 5


@action
def create_policy(
    caller: Caller,
    policy_name: str,
    policy_document: str,
    path: str = "/",
    description: str = "",
    tags: Sequence[Item] = (),
) -> Item:
    row = POLICY.create(caller.project_id, policy_name, path, tags, description=description, versions={}, last=0)
    create_policy_version(caller, entities.arn(row), policy_document, set_as_default=True)
    return get_policy(caller, entities.arn(row))


@action
def get_policy(caller: Caller, policy_arn: str) -> Item:
    return {"Policy": _describe(managed_policies.get(caller.project_id, policy_arn), _attachments(caller))}


@action
def list_policies(
    caller: Caller, page: Page, scope: str = "All", only_attached: bool = False, path_prefix: str = "/"
) -> Item:
    if scope not in ("All", "AWS", "Local"):
        raise entities.invalid("Scope must be All, AWS or Local.")
    rows, attachments = POLICY.all(caller.project_id) if scope != "AWS" else [], _attachments(caller)
    rows += managed_policies.BUILT_IN.values() if scope != "Local" else ()
    items = (_describe(row, attachments) for row in rows if row.data["path"].startswith(path_prefix))
    return page.of("Policies", {one["Arn"]: one for one in items if one["AttachmentCount"] or not only_attached})


@action
def list_entities_for_policy(
    caller: Caller,
    policy_arn: str,
    page: Page,
    entity_filter: str = "Role",
    path_prefix: str = "/",
    policy_usage_filter: str = "PermissionsPolicy",
) -> Item:
    """List the roles that have a policy. nova0 has no IAM users, groups or permissions boundaries."""
    managed_policies.get(caller.project_id, policy_arn)
    if entity_filter not in ("User", "Role", "Group", "LocalManagedPolicy", "AWSManagedPolicy"):
        raise entities.invalid("EntityFilter must be User, Role, Group, LocalManagedPolicy or AWSManagedPolicy.")
    if policy_usage_filter not in ("PermissionsPolicy", "PermissionsBoundary"):
        raise entities.invalid("PolicyUsageFilter must be PermissionsPolicy or PermissionsBoundary.")
    items = {
        row.folded: {"RoleName": row.name, "RoleId": row.id}
        for row in ROLE.all(caller.project_id, path_prefix)
        if policy_arn in row.data["attached"] and (entity_filter, policy_usage_filter) == ("Role", "PermissionsPolicy")
    }
    return page.of("PolicyRoles", items) | {"PolicyGroups": [], "PolicyUsers": []}


@action
def delete_policy(caller: Caller, policy_arn: str) -> None:
    row = POLICY.by_arn(caller.project_id, policy_arn)
    if _attachments(caller)[policy_arn]:
        raise entities.in_use(row, "detach it from its roles")
    if len(row.data["versions"]) > 1:
        raise entities.in_use(row, "delete its other versions")
    row.delete_instance()


@action
def create_policy_version(caller: Caller, policy_arn: str, policy_document: str, set_as_default: bool = False) -> Item:
    row = POLICY.by_arn(caller.project_id, policy_arn)
    document.parse(policy_document)
    if len(row.data["versions"]) >= MAX_VERSIONS:
        raise entities.too_many(f"A policy can have at most {MAX_VERSIONS} versions. Delete one first.")
    id = f"v{row.data['last'] + 1}"
    versions = row.data["versions"] | {id: {"document": policy_document, "created_at": now()}}
    entities.update(row, versions=versions, last=int(id[1:]), default=id if set_as_default else row.data["default"])
    return {"PolicyVersion": _version(row, id)}


@action
def get_policy_version(caller: Caller, policy_arn: str, version_id: str) -> Item:
    row = managed_policies.get(caller.project_id, policy_arn)
    return {
        "PolicyVersion": _version(row, version_id) | {"Document": quote(row.data["versions"][version_id]["document"])}
    }


@action
def list_policy_versions(caller: Caller, policy_arn: str, page: Page) -> Item:
    row = managed_policies.get(caller.project_id, policy_arn)
    return page.of("Versions", {id: _version(row, id) for id in row.data["versions"]})


@action
def set_default_policy_version(caller: Caller, policy_arn: str, version_id: str) -> None:
    row = POLICY.by_arn(caller.project_id, policy_arn)
    entities.update(row, default=_version(row, version_id)["VersionId"])


@action
def delete_policy_version(caller: Caller, policy_arn: str, version_id: str) -> None:
    row = POLICY.by_arn(caller.project_id, policy_arn)
    if _version(row, version_id)["IsDefaultVersion"]:
        raise AwsError("DeleteConflict", "The default version of a policy cannot be deleted.", 409)
    entities.update(row, versions={id: one for id, one in row.data["versions"].items() if id != version_id})


def _attachments(caller: Caller) -> Counter[str]:
    return Counter(arn for role in ROLE.all(caller.project_id) for arn in role.data["attached"])


def _describe(row: EntityRow, attachments: Counter[str]) -> Item:
    return entities.summary(row) | {
        "Description": row.data["description"] or None,
        "DefaultVersionId": row.data["default"],
        "AttachmentCount": attachments[entities.arn(row)],
        "PermissionsBoundaryUsageCount": 0,
        "IsAttachable": True,
        "UpdateDate": timestamp(max(one["created_at"] for one in row.data["versions"].values())),
    }


def _version(row: EntityRow, id: str) -> Item:
    if (version := row.data["versions"].get(id)) is None:
        raise entities.not_found(f"version {id} of the policy {row.name}")
    return {
        "VersionId": id,
        "IsDefaultVersion": id == row.data["default"],
        "CreateDate": timestamp(version["created_at"]),
    }
