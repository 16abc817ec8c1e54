"""Finds the secret and the identity behind an EC2 access key, for the AWS APIs."""

from __future__ import annotations

from typing import NamedTuple

import msgspec

from nova0.controller.auth.aws_policy.requester import RoleSession
from nova0.controller.auth.tokens import Identity, TokenInvalid, look_up, mark_of
from nova0.controller.db.identity_tables import CredentialRow, UserRow
from nova0.controller.identity import credentials, login
from nova0.controller.services import Services

TEMPORARY_PREFIX = "ASIA"  # The access keys of instances begin with this.


class Signer(NamedTuple):
    secret: str
    identity: Identity
    session: RoleSession | None = None


def find(services: Services, access_id: str) -> Signer | None:
    """Return None if the key is unknown, or if its user cannot use its project. The result is cached like a token."""

    def read() -> tuple[CredentialRow, Identity]:
        row = CredentialRow.one("id", credentials.ec2_id(access_id))
        if row is None or row.type != "ec2":
            raise TokenInvalid("the access key does not exist")
        claims = login.fresh(services.store, UserRow.known("id", row.user_id), "ec2credential", str(row.project_id))
        return row, look_up(msgspec.structs.replace(claims, ec2_credential_id=row.id, source_mark=mark_of(row)))

    def load() -> Signer:
        row, identity = services.store.read(read)
        if (blob := credentials.Vault(services.state_dir).opened(row.sealed)) is None:
            raise TokenInvalid("the key that encrypts credentials was lost")
        return Signer(credentials.ec2_key(blob).secret, identity)

    try:
        return services.tokens.cached(access_id, load)
    except TokenInvalid:
        return None
