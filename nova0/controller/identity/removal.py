"""Deleting users, groups, roles and projects with all that hangs on them. Inside a store closure.

What costs something (servers, volumes, images, networks) is never left without an owner, nor destroyed unsaid: a
project that still has any stays.
"""

from __future__ import annotations

from typing import Any

from nova0.controller.compute import custom_flavors
from nova0.controller.db.base_table import now
from nova0.controller.db.compute_tables import (
    BackupPlanRow,
    InstanceRow,
    KeypairRow,
    QuotaRow,
    ServerGroupRow,
    UserQuotaRow,
)
from nova0.controller.db.identity_tables import (
    AccessRuleRow,
    ApplicationCredentialRow,
    AssignmentRow,
    CredentialRow,
    GroupRow,
    ImplicationRow,
    LimitRow,
    MembershipRow,
    ProjectRow,
    RoleRow,
    TrustRow,
    UserRow,
)
from nova0.controller.db.image_tables import ImageMemberRow, ImageRow
from nova0.controller.db.network_tables import (
    NetworkRow,
    PortRow,
    RbacPolicyRow,
    SecurityGroupRow,
    SecurityGroupRuleRow,
    SubnetRow,
)
from nova0.controller.db.sql.pages import TRUE
from nova0.controller.ec2.tables import RecordRow
from nova0.controller.image import catalogue
from nova0.controller.pki.tables import AuthorityRow, CertificateRow
from nova0.controller.s3.tables import BucketRow
from nova0.controller.volume.tables import VolumeBackupRow, VolumeRow
from nova0.controller.volume.type_tables import VolumeDefaultTypeRow, VolumeMessageRow

_GO_ALONG = {  # rows of a project that nobody has to delete first
    PortRow: PortRow.made_by_us,  # with their server
    SecurityGroupRow: SecurityGroupRow.name == "default",
    SecurityGroupRuleRow: TRUE,  # with their group
}


class StillUsed(Exception):
    """The message says by what."""


def user(user_id: str) -> None:
    """Servers are their project's and stay; key pairs are the user's."""
    tables = (KeypairRow, ApplicationCredentialRow, AccessRuleRow, CredentialRow, MembershipRow, UserQuotaRow)
    CertificateRow.change({"user_id": user_id, "revoked_at": None}, revoked_at=now())
    trusts = (TrustRow.trustor_user_id, TrustRow.trustee_user_id)
    _delete(user_id, *(table.user_id for table in tables), *trusts, AssignmentRow.actor_id, UserRow.id)


def group(group_id: str) -> None:
    _delete(group_id, MembershipRow.group_id, AssignmentRow.actor_id, GroupRow.id)


def role(role_id: str) -> None:
    _delete(role_id, AssignmentRow.role_id, ImplicationRow.prior_id, ImplicationRow.implied_id, RoleRow.id)


def _delete(id: str, *columns: Any) -> None:
    """All rows that have `id` in one of these."""
    for column in columns:
        column.model.delete().where(column == id).execute()


def project(project_id: str, tables: dict[str, Any]) -> None:
    """`tables`: what else a project may own, by its name in the plural. Raises StillUsed."""
    catalogue.delete_empty(project_id)  # undone with the transaction, where the project stays
    _delete_empty_networks(project_id)
    left = ", ".join(f"{number} {what}" for what, number in holds(project_id, tables).items() if number)
    if left:
        raise StillUsed(
            f"Project {project_id} still has {left}: delete them first "
            f"(`openstack project cleanup --project {project_id}`)."
        )
    groups = SecurityGroupRow.select(SecurityGroupRow.id).where(SecurityGroupRow.project_id == project_id)
    rules = SecurityGroupRuleRow
    rules.delete().where(rules.security_group_id.in_(groups) | rules.remote_group_id.in_(groups)).execute()
    owned = (
        SecurityGroupRow,
        ServerGroupRow,
        QuotaRow,
        UserQuotaRow,
        BackupPlanRow,
        ApplicationCredentialRow,
        CredentialRow,
        RecordRow,
        AuthorityRow,
        CertificateRow,
        TrustRow,
        VolumeDefaultTypeRow,
        VolumeMessageRow,
    )
    _delete(project_id, *(table.project_id for table in owned))
    ImageMemberRow.delete().where(ImageMemberRow.member_id == project_id).execute()
    _delete(project_id, RbacPolicyRow.target_tenant)
    custom_flavors.delete_all(project_id)
    grants(project_id)
    UserRow.update(default_project_id=None).where(UserRow.default_project_id == project_id).execute()
    ProjectRow.delete().where(ProjectRow.id == project_id).execute()


def _delete_empty_networks(project_id: str) -> None:
    """Those without subnets and ports: they are a name and no more."""
    for row in NetworkRow.where("project_id = ?", project_id):
        if not any(table.where("network_id = ? LIMIT 1", row.id) for table in (SubnetRow, PortRow)):
            _delete(row.id, RbacPolicyRow.object_id, NetworkRow.id)


def holds(project_id: str, tables: dict[str, Any]) -> dict[str, int]:
    """What of it keeps a project from being deleted, by kind."""
    found = {
        "servers": InstanceRow.select()
        .where(InstanceRow.project_id == project_id, InstanceRow.deleted_at.is_null())
        .count(),
        "volumes": VolumeRow.select().where(VolumeRow.project_id == project_id).count(),
        "backups": VolumeBackupRow.select().where(VolumeBackupRow.project_id == project_id).count(),
        "images": ImageRow.select().where(ImageRow.owner == project_id, ImageRow.deleted_at.is_null()).count(),
        "buckets": BucketRow.select().where(BucketRow.project_id == project_id).count(),
    }
    for what, table in tables.items():
        rows = table.select().where(table.project_id == project_id)
        found[what] = (rows.where(~_GO_ALONG[table]) if table in _GO_ALONG else rows).count()
    return found


def grants(target_id: str) -> None:
    """Every role on a project or domain, and its limits."""
    _delete(target_id, AssignmentRow.target_id, LimitRow.owner_id)
