"""The tables of the key manager."""

from __future__ import annotations

from peewee import BooleanField, CharField, FloatField, IntegerField, TextField

from nova0.controller.db.base_table import JsonField, Table, new_id, now
from nova0.controller.db.sql.joined import JoinedField


class SecretRow(Table):
    """A secret. Its ACL consists of `is_private` and `readers`, and exists if `acl_created_at` is set."""

    noun = "Secret"

    id = CharField(primary_key=True, default=new_id)
    project_id = CharField()
    creator_id = CharField()
    name = CharField(null=True)
    secret_type = CharField(default="opaque")
    algorithm = CharField(null=True)
    bit_length = IntegerField(null=True)
    mode = CharField(null=True)
    expires_at = FloatField(null=True, index=True)
    created_at = FloatField(default=now)
    updated_at = FloatField(default=now)
    size = IntegerField(default=0)  # This is the length of the plaintext in bytes.
    content_type = CharField(default="")
    is_private = BooleanField(default=False)  # Of the project's members, only the creator has access.
    readers = JoinedField(default=list)  # These users can read it from any project.
    acl_created_at = FloatField(null=True)
    acl_updated_at = FloatField(null=True)
    consumers = JsonField(default=list)
    metadata = JsonField(default=dict)
    sealed = TextField(default="")  # This is empty until the payload is stored.

    class Meta:
        table_name = "secret"


class ContainerRow(Table):
    """A named set of secrets, with an ACL and consumers like those of a secret."""

    noun = "Container"

    id = CharField(primary_key=True, default=new_id)
    project_id = CharField()
    creator_id = CharField()
    name = CharField(null=True)
    type = CharField()
    created_at = FloatField(default=now)
    updated_at = FloatField(default=now)
    is_private = BooleanField(default=False)
    readers = JsonField(default=list)
    acl_created_at = FloatField(null=True)
    acl_updated_at = FloatField(null=True)
    consumers = JsonField(default=list)
    entries = JsonField(default=list)  # Each is [name, secret ID]. As in Barbican, it outlives its secret.

    class Meta:
        table_name = "secret_container"


# Each page reports a total, so these indexes also have the columns that decide whether a row is listed.
_PAGE = ("project_id", "created_at", "id", "is_private", "creator_id")
SecretRow.add_index(*(getattr(SecretRow, name) for name in (*_PAGE, "expires_at")), name="secret_page")
ContainerRow.add_index(*(getattr(ContainerRow, name) for name in _PAGE), name="secret_container_page")

Row = SecretRow | ContainerRow
