"""Tables of the identity service."""

from __future__ import annotations

from peewee import AutoField, BooleanField, CharField, FloatField, IntegerField, TextField

from nova0.controller.db.base_table import JsonField, Table, new_id, now
from nova0.controller.db.changes.publication import TO_ADMINS, Publication, everyone_if
from nova0.controller.db.sql.joined import JoinedField


class DomainRow(Table):
    id = CharField(primary_key=True, default=new_id)
    name = CharField(unique=True)
    description = TextField(default="")
    enabled = BooleanField(default=True)
    tags = JsonField(default=list)
    is_directory = BooleanField(default=False)  # Its users and groups come from an LDAP directory.
    extra = JsonField(default=dict)  # attributes under names of the caller's
    options = JsonField(default=dict)

    publishes = (Publication("identity", TO_ADMINS),)

    class Meta:
        table_name = "domain"


class ProjectRow(Table):
    id = CharField(primary_key=True)
    name = CharField()
    domain_id = CharField(default="default")
    parent_id = CharField(null=True, index=True)  # another project; None: it lies in its domain itself
    description = TextField(default="")
    enabled = BooleanField(default=True)
    tags = JoinedField(default=list)
    created_at = FloatField(default=now)
    extra = JsonField(default=dict)  # attributes under names of the caller's
    options = JsonField(default=dict)

    publishes = (Publication("identity", TO_ADMINS),)

    class Meta:
        table_name = "project"
        indexes = ((("domain_id", "name"), True), (("name", "id"), False))


class UserRow(Table):
    id = CharField(primary_key=True)
    name = CharField()
    domain_id = CharField(default="default")
    password_hash = CharField(null=True)  # argon2id
    password_history = JsonField(default=list)  # hashes of those before, the newest first
    password_changed_at = FloatField(null=True)  # by the user; None: an administrator has set it
    password_expires_at = FloatField(null=True)
    failed_log_ins = IntegerField(default=0)  # in a row; counted only where they lock a user out
    failed_at = FloatField(default=0.0)  # the last of them, by the store's steady clock
    enabled = BooleanField(default=True)
    email = CharField(null=True)
    description = TextField(null=True)
    default_project_id = CharField(null=True)
    tokens_not_before = FloatField(default=0.0)  # of stores before `token_series`: tokens issued earlier are void
    token_series = CharField(default="")  # drawn again with a new password, or a disabling: tokens of another are void
    created_at = FloatField(default=now)
    extra = JsonField(default=dict)  # attributes under names of the caller's
    options = JsonField(default=dict)
    provider_id = CharField(default="")  # A local user has no identity provider.
    valid_until = FloatField(null=True)  # The provider must confirm the user again before this time. 0 is a suspension.
    policy_name = CharField(null=True, index=True)  # It replaces `name` in AWS policies, and never changes.

    publishes = (Publication("identity", TO_ADMINS, ignored_columns=("failed_log_ins", "failed_at", "valid_until")),)

    @property
    def is_suspended(self) -> bool:
        return bool(self.valid_until == 0)

    class Meta:
        table_name = "user"
        indexes = ((("domain_id", "name"), True), (("name", "id"), False))


class GroupRow(Table):
    id = CharField(primary_key=True)
    name = CharField()
    domain_id = CharField()
    description = TextField(default="")
    extra = JsonField(default=dict)
    provider_id = CharField(default="")  # This identity provider decides who the members are.

    publishes = (Publication("identity", TO_ADMINS),)

    class Meta:
        table_name = "user_group"
        indexes = ((("domain_id", "name"), True), (("name", "id"), False))


class MembershipRow(Table):
    id = AutoField()
    user_id = CharField()
    group_id = CharField(index=True)

    publishes = (Publication("identity", TO_ADMINS),)

    class Meta:
        table_name = "group_membership"
        indexes = ((("user_id", "group_id"), True),)


class RoleRow(Table):
    id = CharField(primary_key=True)
    name = CharField()
    domain_id = CharField(default="")  # a domain's own role is in no token: it gives those that it implies
    description = TextField(null=True)
    extra = JsonField(default=dict)  # attributes under names of the caller's
    options = JsonField(default=dict)

    publishes = (Publication("identity", TO_ADMINS),)

    class Meta:
        table_name = "role"
        indexes = ((("domain_id", "name"), True),)


class ImplicationRow(Table):
    """Who has the prior role has the implied one, too. Those among the built-in roles have no rows."""

    id = AutoField()
    prior_id = CharField()
    implied_id = CharField()

    class Meta:
        table_name = "role_implication"
        indexes = ((("prior_id", "implied_id"), True),)


class AssignmentRow(Table):
    """A role of a user or a group on a project, a domain or the system."""

    id = AutoField()
    actor_type = CharField(default="user")  # user | group
    actor_id = CharField()
    target_type = CharField()  # project | domain | system
    target_id = CharField(index=True)
    role_id = CharField()
    inherited = BooleanField(default=False)  # it holds on all projects below the target, and not on that

    publishes = (Publication("identity", TO_ADMINS),)

    class Meta:
        table_name = "role_assignment"
        indexes = ((("actor_id", "target_id", "role_id", "inherited"), True),)


class RevokedTokenRow(Table):
    """Tokens taken back before their time. Kept until no clock could show them unexpired: `forget_at` is by the
    store's steady clock, `expires_at` as the token itself says."""

    audit_id = CharField(primary_key=True)
    expires_at = FloatField(index=True)
    forget_at = FloatField(default=14400.0, index=True)

    class Meta:
        table_name = "revoked_token"


class ApplicationCredentialRow(Table):
    id = CharField(primary_key=True, default=new_id)
    name = CharField()
    user_id = CharField(index=True)
    project_id = CharField()
    secret_hash = CharField()
    roles = JsonField()
    description = TextField(null=True)
    unrestricted = BooleanField(default=False)
    access_rules = JsonField(default=list)  # copies of AccessRuleRow's, as they are shown; none: all calls
    expires_at = FloatField(null=True)
    created_at = FloatField(default=now)

    class Meta:
        table_name = "application_credential"
        indexes = ((("user_id", "name"), True),)


class AccessRuleRow(Table):
    """Calls that an application credential may make. It outlives that, to be used again."""

    id = CharField(primary_key=True)
    user_id = CharField(index=True)
    service = CharField()
    method = CharField()
    path = CharField()

    class Meta:
        table_name = "access_rule"


class CredentialRow(Table):
    """A secret that must be read again: an EC2 key, the seed of TOTP, or anything of a user's."""

    id = CharField(primary_key=True)  # of an EC2 key: the SHA-256 of its access id
    user_id = CharField(index=True)
    project_id = CharField(null=True)
    type = CharField()
    sealed = TextField()  # its blob: see identity.credentials
    series = CharField()  # its user's token_series when it was made
    extra = JsonField(default=dict)

    class Meta:
        table_name = "credential"


class TrustRow(Table):
    """The trustee may get tokens with these roles of the trustor on the project; as the trustor, by impersonation."""

    id = CharField(primary_key=True)
    trustor_user_id = CharField(index=True)
    trustee_user_id = CharField(index=True)
    project_id = CharField(null=True)
    role_ids = JsonField(default=list)
    impersonation = BooleanField()
    expires_at = FloatField(null=True)
    remaining_uses = IntegerField(null=True)
    extra = JsonField(default=dict)

    class Meta:
        table_name = "trust"


class RegionRow(Table):
    """This and the next two: what an administrator has added to the catalog. nova0's own services have no rows."""

    id = CharField(primary_key=True)
    description = TextField(default="")
    parent_region_id = CharField(null=True)
    extra = JsonField(default=dict)

    class Meta:
        table_name = "region"


class CatalogServiceRow(Table):
    id = CharField(primary_key=True)
    type = CharField()
    name = CharField(default="")
    enabled = BooleanField(default=True)
    extra = JsonField(default=dict)

    class Meta:
        table_name = "catalog_service"


class EndpointRow(Table):
    id = CharField(primary_key=True)
    service_id = CharField()
    interface = CharField()
    region_id = CharField(null=True)
    url = TextField()
    enabled = BooleanField(default=True)
    extra = JsonField(default=dict)

    class Meta:
        table_name = "endpoint"


class LimitRow(Table):
    """A unified limit: of a project or a domain, or, where `owner_id` is "", the registered one for all."""

    id = CharField(primary_key=True)
    owner_type = CharField(default="")  # project | domain | ""
    owner_id = CharField(default="")
    service_id = CharField()
    region_id = CharField(default="")
    resource_name = CharField()
    value = IntegerField()
    description = TextField(null=True)

    publishes = (Publication("quotas", everyone_if("owner_type != 'project'", "owner_id")),)

    class Meta:
        table_name = "unified_limit"
        indexes = ((("owner_id", "service_id", "region_id", "resource_name"), True),)
