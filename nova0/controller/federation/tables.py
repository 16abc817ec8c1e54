"""Tables of identity providers, their accounts and their rules."""

from __future__ import annotations

import hashlib
import math

import msgspec
from peewee import BooleanField, CharField, CompositeKey, FloatField, IntegerField, TextField

from nova0.controller.auth.tokens import LIFETIME_S
from nova0.controller.db.base_table import JsonField, Table
from nova0.controller.db.changes.publication import TO_ADMINS, Publication

OIDC, LDAP = "oidc", "ldap"
DEFAULT_AUTHORIZATION_TTL_S = 8 * 3600


class ProviderRow(Table):
    id = CharField(primary_key=True)
    kind = CharField(default=OIDC)
    domain_id = CharField()
    enabled = BooleanField(default=False)
    description = TextField(null=True)
    remote_ids = JsonField(default=list)
    issuer = TextField(default="")  # It is empty while a provider from Keystone's API has no connection settings.
    settings = JsonField(default=dict)
    secret = TextField(default="")  # The client secret or the bind password is encrypted with the credential key.
    authorization_ttl = IntegerField(null=True)  # The unit is minutes, as in Keystone.
    max_session_age = IntegerField(null=True)  # Access ends this many seconds after a user's last sign-in.
    check_interval = IntegerField(default=300)
    checked_at = FloatField(null=True)  # The last check began at this time.
    checking_until = FloatField(default=0.0)  # No second check starts before this time of the store's clock.
    error = TextField(default="")

    publishes = (Publication("identity", TO_ADMINS, ignored_columns=("checked_at", "checking_until")),)

    class Meta:
        table_name = "identity_provider"

    @property
    def authorization_ttl_s(self) -> int:
        """Return how long an account stays usable after the provider last confirmed it."""
        minutes = self.authorization_ttl
        return DEFAULT_AUTHORIZATION_TTL_S if minutes is None else minutes * 60 or LIFETIME_S

    def session_end(self, signed_in_at: float) -> float:
        """Return the time after which no confirmation by the provider replaces another sign-in."""
        return signed_in_at + (self.max_session_age or math.inf)

    def user_id_of(self, subject: str) -> str:
        return self._derive_id("user", self.issuer, subject)

    def group_id_of(self, external_id: str) -> str:
        return self._derive_id("group", external_id)

    def _derive_id(self, *parts: str) -> str:
        return hashlib.sha256(msgspec.json.encode([self.id, self.domain_id, *parts])).hexdigest()[:32]


class MappingRow(Table):
    id = CharField(primary_key=True)
    rules = JsonField(default=list)
    schema_version = CharField(default="1.0")

    class Meta:
        table_name = "federation_mapping"


class ProtocolRow(Table):
    provider_id = CharField()
    id = CharField()
    mapping_id = CharField()

    class Meta:
        table_name = "federation_protocol"
        primary_key = CompositeKey("provider_id", "id")


class AccountRow(Table):
    """The provider's last statement about a user, and the access that was derived from it."""

    user_id = CharField(primary_key=True)
    provider_id = CharField(index=True)
    subject = CharField()
    protocol_id = CharField(default="")
    as_of = FloatField(default=0.0)  # An older statement changes nothing.
    signed_in_at = FloatField(default=0.0)  # The provider last authenticated the user at this time.
    digest = CharField(default="")  # The import of a directory skips a profile that has this hash.
    refresh_token = TextField(default="")  # It is encrypted with the credential key. See `oidc.refresh_tokens`.
    groups = JsonField(default=list)  # These are the provider's own IDs.
    mapped = JsonField(default=list)  # The mapping gives this access. See `entitlements.Entitlement`.
    granted = JsonField(default=list)  # This access was added automatically, so it is also removed automatically.
    reason = TextField(default="")  # It says why the account is suspended.

    class Meta:
        table_name = "external_account"


class GroupClassRow(Table):
    """A class in which each member of a group gets a project."""

    name = CharField(primary_key=True)
    provider_id = CharField()
    group_id = CharField()
    role_id = CharField()
    quotas = JsonField(default=dict)  # The keys are those of `class_list.QUOTAS`.
    expires_at = CharField(null=True)
    lifetime = IntegerField(null=True)  # A project expires this many seconds after its creation.

    publishes = (Publication("identity", TO_ADMINS),)

    class Meta:
        table_name = "group_class"


class OwnProjectRow(Table):
    """The project of a user in a class. The row outlives the project, so that a purged project is not recreated."""

    user_id = CharField()
    class_name = CharField(index=True)
    project_id = CharField()

    class Meta:
        table_name = "own_project"
        primary_key = CompositeKey("user_id", "class_name")
