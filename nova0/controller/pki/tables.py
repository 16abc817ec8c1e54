"""The tables of the projects' certificate authorities and of the certificates that they have issued."""

from __future__ import annotations

from peewee import CharField, FloatField, TextField

from nova0.controller.db.base_table import Table, now


class AuthorityRow(Table):
    project_id = CharField(primary_key=True)
    certificate = TextField()
    sealed_key = TextField()  # The private key in PEM, sealed with the credential key.

    class Meta:
        table_name = "certificate_authority"


class CertificateRow(Table):
    """A user's certificate. Its private key is not kept."""

    serial = CharField(primary_key=True)  # It is in lowercase hex.
    project_id = CharField(index=True)
    user_id = CharField(index=True)
    created_at = FloatField(default=now)
    expires_at = FloatField()
    revoked_at = FloatField(null=True)

    class Meta:
        table_name = "certificate"
