"""EC2 keys, TOTP seeds and other secrets that their user can read again, and the verification of signed requests."""

from __future__ import annotations

import secrets
import uuid
from collections.abc import Callable
from contextlib import suppress
from typing import Any

import msgspec
from msgspec import UNSET, UnsetType
from msgspec.structs import replace

from nova0.controller import errors
from nova0.controller.auth.tokens import Identity, TokenInvalid, mark_of
from nova0.controller.caller import Caller, service_call
from nova0.controller.db.identity_tables import CredentialRow, UserRow
from nova0.controller.identity import access, attributes, credentials, login, signatures
from nova0.controller.identity.attributes import Attributes
from nova0.controller.identity.rows import check_user_limit, commit, not_found, save_unique
from nova0.controller.identity.service import projects, users

MAX_PER_USER = 64


class NewCredential(Attributes, kw_only=True):
    user_id: str
    type: str
    blob: str
    project_id: str | None = None


class CredentialChanges(Attributes, kw_only=True):
    """Only the blob and the custom attributes can change. The other fields must have their current values."""

    blob: str | UnsetType = UNSET
    user_id: str | UnsetType = UNSET
    type: str | UnsetType = UNSET
    project_id: str | UnsetType | None = UNSET


@service_call("identity POST /credentials", needs="any", resource="credential")
def create(caller: Caller, wanted: NewCredential) -> CredentialRow:
    _require_owner(caller, "create_credential", wanted.user_id)
    id = _check_blob(wanted.type, wanted.blob, wanted.project_id) or uuid.uuid4().hex
    sealed = credentials.Vault(caller.services.state_dir).sealed(wanted.blob)

    def closure() -> CredentialRow:
        user = users.find(wanted.user_id)
        row = CredentialRow(id=id, user_id=user.id, series=user.token_series, type=wanted.type, sealed=sealed)
        row.project_id = projects.find(wanted.project_id).id if wanted.project_id else None
        check_user_limit(CredentialRow.user_id, row.user_id, MAX_PER_USER, "credentials")
        attributes.apply(row, "credential", wanted, max_bytes=1024)
        return save_unique(row, "credential", id, new=True)

    return commit(caller, closure)


@service_call("identity GET /credentials", needs="any", resource="credential")
def search(caller: Caller, *, user_id: str | None = None, type: str | None = None) -> Any:
    """Select the matching credentials. Only an administrator can list those of another user."""
    filters = {column: value for column, value in (("user_id", user_id), ("type", type)) if value is not None}
    if not _is_admin(caller):
        _require_owner(caller, "list_credentials", filters.setdefault("user_id", caller.context.user_id))
    return CredentialRow.select().filter(**filters)


@service_call("identity GET /credentials/{id}", needs="any", resource="credential")
def get(caller: Caller, id: str) -> CredentialRow:
    return caller.store.read(lambda: _get(caller, "get_credential", id))


@service_call("identity PATCH /credentials/{id}", needs="any", resource="credential")
def update(caller: Caller, id: str, wanted: CredentialChanges) -> CredentialRow:
    """Update a credential. As in Keystone, an EC2 key is still found by its original access ID."""
    before = caller.store.read(lambda: _get(caller, "update_credential", id))
    for key in ("user_id", "project_id", "type"):
        if getattr(wanted, key) not in (UNSET, getattr(before, key)):
            raise errors.BadRequest(f"credential.{key} can't be changed: create a new credential.")
    sealed = None
    if wanted.blob is not UNSET:
        _check_blob(before.type, wanted.blob, before.project_id)
        sealed = credentials.Vault(caller.services.state_dir).sealed(wanted.blob)

    def closure() -> CredentialRow:
        row = _get(caller, "update_credential", id)
        row.sealed = sealed or row.sealed
        attributes.apply(row, "credential", wanted, max_bytes=1024)
        return save_unique(row, "credential", id)

    return commit(caller, closure)


@service_call("identity DELETE /credentials/{id}", needs="any", resource="credential")
def delete(caller: Caller, id: str) -> None:
    commit(caller, lambda: _get(caller, "delete_credential", id).delete_instance())


@service_call("identity POST /users/{id}/credentials/OS-EC2", needs="any", resource="credential")
def create_ec2(caller: Caller, user_id: str, project_id: str) -> CredentialRow:
    blob = msgspec.json.encode(credentials.Ec2Key(secrets.token_hex(16), secrets.token_hex(16))).decode()
    return create(caller, NewCredential(user_id=user_id, project_id=project_id, type="ec2", blob=blob))


@service_call("identity GET /users/{id}/credentials/OS-EC2", needs="any", resource="credential")
def list_ec2(caller: Caller, user_id: str) -> list[CredentialRow]:
    _require_owner(caller, "ec2_list_credentials", user_id)
    caller.store.read(lambda: users.find(user_id))
    return caller.store.read(lambda: CredentialRow.where("user_id = ? AND type = 'ec2' ORDER BY id", user_id))


@service_call("identity GET /users/{id}/credentials/OS-EC2/{id}", needs="any", resource="credential")
def get_ec2(caller: Caller, user_id: str, access_id: str) -> CredentialRow:
    return caller.store.read(lambda: _get_ec2(caller, "ec2_get_credential", user_id, access_id))


@service_call("identity DELETE /users/{id}/credentials/OS-EC2/{id}", needs="any", resource="credential")
def delete_ec2(caller: Caller, user_id: str, access_id: str) -> None:
    commit(caller, lambda: _get_ec2(caller, "ec2_delete_credential", user_id, access_id).delete_instance())


@service_call("identity POST /ec2tokens", needs="service", resource="credential")
def authenticate_ec2(caller: Caller, access_id: str, signed: signatures.Signed) -> tuple[str, Identity]:
    """Return a token and the identity for a signed EC2 request. Raise ApiError 401 if the signature is invalid."""
    return _authenticate(caller, access_id, lambda secret: signatures.is_ec2(signed, secret))


@service_call("identity POST /s3tokens", needs="service", resource="credential")
def authenticate_s3(caller: Caller, access_id: str, token: str, signature: str) -> Identity:
    """Return the identity that signed an S3 request. Raise ApiError 401 if the signature is invalid."""
    return _authenticate(caller, access_id, lambda secret: signatures.is_s3(token, signature, secret))[1]


def decrypt(caller: Caller, row: CredentialRow) -> str | None:
    """Return the blob of a credential that the caller has already obtained, or None if its encryption key is lost."""
    return credentials.Vault(caller.services.state_dir).blobs([row])[0]


def _is_admin(caller: Caller) -> bool:
    """Check the token's own roles, so that policy_file never gives access to other users' secrets."""
    return "admin" in caller.who.effective_roles


def _require_owner(caller: Caller, action: str, user_id: str | None) -> None:
    """Allow only administrators and the user's own token. Readers are refused, because a secret allows a login."""
    if not _is_admin(caller):
        access.require_not_delegated(caller, action)
        if user_id != caller.context.user_id:
            access.refuse(action)


def _get(caller: Caller, action: str, id: str) -> CredentialRow:
    row = CredentialRow.one("id", id)
    _require_owner(caller, action, row.user_id if row else caller.context.user_id)
    return row or not_found("credential", id)


def _get_ec2(caller: Caller, action: str, user_id: str, access_id: str) -> CredentialRow:
    _require_owner(caller, action, user_id)
    row = CredentialRow.get_or_none(id=credentials.ec2_id(access_id), user_id=user_id, type="ec2")
    return row or not_found("credential", access_id)


def _check_blob(type: str, blob: str, project_id: str | None) -> str | None:
    """Raise BadRequest if the blob is invalid for its type. For an EC2 key, return the ID derived from the blob."""
    try:
        if type == "totp":
            credentials.totp_seed(blob)
        if type != "ec2":
            return None
        key = credentials.ec2_key(blob)
    except ValueError as error:
        raise errors.BadRequest(f"credential.blob: {error}.") from None
    if not project_id:
        raise errors.BadRequest("credential.project_id is required for an EC2 credential.")
    return credentials.ec2_id(key.access)


def _authenticate(caller: Caller, access_id: str, is_signed_with: Callable[[str], bool]) -> tuple[str, Identity]:

    def closure() -> tuple[CredentialRow, UserRow] | None:
        row = CredentialRow.get_or_none(id=credentials.ec2_id(access_id), type="ec2")
        return (row, users.find(row.user_id)) if row else None

    found = caller.store.read(closure)
    if found and (blob := decrypt(caller, found[0])) and is_signed_with(credentials.ec2_key(blob).secret):
        claims = login.fresh(caller.store, found[1], "ec2credential", str(found[0].project_id))
        with suppress(TokenInvalid):
            claims = replace(claims, ec2_credential_id=found[0].id, source_mark=mark_of(found[0]))
            return caller.services.tokens.issue(claims)
    raise access.unauthorized(
        caller.services.public_url, "The signature is incorrect or expired, or the access key is invalid."
    )
