"""Key pairs. As in the Compute API, they belong to the user and not to the account."""

from __future__ import annotations

import base64
import hashlib
from collections.abc import Sequence

from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ed25519

from nova0.controller.compute import keypairs
from nova0.controller.compute.service import keypairs as service
from nova0.controller.db.compute_tables import KeypairRow
from nova0.controller.ec2 import kinds
from nova0.controller.ec2.account import Account, Item, invalid, missing, rows_in
from nova0.controller.ec2.actions import tags
from nova0.controller.ec2.filters import Query
from nova0.controller.ec2.registry import action
from nova0.controller.ec2.tables import RecordRow
from nova0.controller.errors import AwsError, BadRequest
from nova0.controller.formats.times import timestamp

_CREATE = "compute POST /os-keypairs"
_DER = serialization.Encoding.DER


def _generate(arguments: Item) -> Item:
    if (key_type := arguments.get("key_type", "rsa")) == "rsa":
        private_pem, public_line, _ = keypairs.generate("ssh")
        loaded = serialization.load_pem_private_key(private_pem.encode(), None, unsafe_skip_rsa_key_validation=True)
        der = loaded.private_bytes(_DER, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
        fingerprint = hashlib.sha1(der, usedforsecurity=False).digest().hex(":")
        return arguments | {"generated": (private_pem, public_line), "fingerprint": fingerprint}
    if key_type != "ed25519":
        raise invalid("KeyType must be rsa or ed25519.")
    key, pem, openssh = ed25519.Ed25519PrivateKey.generate(), serialization.Encoding.PEM, serialization.Encoding.OpenSSH
    private = key.private_bytes(pem, serialization.PrivateFormat.OpenSSH, serialization.NoEncryption())
    public = key.public_key().public_bytes(openssh, serialization.PublicFormat.OpenSSH)
    return arguments | {"generated": (private.decode(), public.decode())}


@action(_CREATE, fixed={"KeyFormat": ("pem",)}, prepare=_generate)
def create_key_pair(
    account: Account,
    key_name: str,
    key_type: str = "rsa",
    tag_specifications: Sequence[Item] = (),
    generated: tuple[str, str] = ("", ""),
    fingerprint: str = "",
) -> Item:
    private, public = generated
    item = import_key_pair(account, key_name, public.encode(), tag_specifications)
    if fingerprint:
        account.save(item["KeyPairId"], user=account.caller.context.user_id, fingerprint=fingerprint)
    return item | {"KeyMaterial": private, "KeyFingerprint": fingerprint or item["KeyFingerprint"]}


@action(_CREATE)
def import_key_pair(
    account: Account, key_name: str, public_key_material: bytes, tag_specifications: Sequence[Item] = ()
) -> Item:
    if _named(account, key_name):
        raise AwsError("InvalidKeyPair.Duplicate", f"The keypair '{key_name}' already exists.")
    if not key_name.isascii() or "/" in key_name or key_name != key_name.strip():
        raise invalid("A key pair's name must be ASCII, without slashes and without spaces at its ends.")
    is_utf16 = public_key_material.startswith((b"\xff\xfe", b"\xfe\xff"))  # PowerShell redirects output this way.
    try:
        text = public_key_material.decode("utf-16" if is_utf16 else "utf-8-sig").strip()
        if not all(one.isprintable() or one.isspace() for one in text):
            raise ValueError("it contains control characters")
        row, _ = service.create(account.caller, key_name, text)
    except (ValueError, BadRequest) as error:
        raise AwsError("InvalidKey.Format", f"The key is not an OpenSSH public key: {error}") from None
    tags.add_requested(account, kinds.key_pair_id(row), tag_specifications)
    return _summary(account, row)


@action("compute DELETE /os-keypairs/{id}")
def delete_key_pair(account: Account, key_name: str = "", key_pair_id: str = "") -> Item:
    if not (key_name or key_pair_id):
        raise missing("KeyName")
    if row := account.find(kinds.KEY_PAIR, key_pair_id) if key_pair_id else _named(account, key_name):
        service.delete(account.caller, row.name)
        account.forget(kinds.key_pair_id(row))
    return {"Return": True, "KeyPairId": row and kinds.key_pair_id(row)}


@action()
def describe_key_pairs(
    account: Account,
    query: Query,
    key_names: Sequence[str] = (),
    key_pair_ids: Sequence[str] = (),
    include_public_key: bool = False,
) -> Item:
    ids = [*key_pair_ids, *(kinds.key_pair_id(get(account, name)) for name in key_names)]
    rows = account.select(kinds.KEY_PAIR, ids)
    records = rows_in(RecordRow, "id", rows)  # The user may have created a key in another project.
    saved = {one.id: one.data["fingerprint"] for one in records if "fingerprint" in one.data}
    items = {
        id: _summary(account, row, saved.get(id))
        | {"KeyType": "ed25519" if "ed25519" in row.public_key.split()[0] else "rsa"}
        | {"CreateTime": timestamp(row.created_at), "PublicKey": row.public_key if include_public_key else None}
        for id, row in rows.items()
    }
    return query.page("KeyPairs", items, "key-name key-pair-id key-type fingerprint=KeyFingerprint")


def get(account: Account, name: str) -> KeypairRow:
    if row := _named(account, name):
        return row
    raise AwsError(kinds.KEY_PAIR.not_found, f"The key pair '{name}' does not exist")


def _named(account: Account, name: str) -> KeypairRow | None:
    return next((row for row in account.all(kinds.KEY_PAIR).values() if row.name == name), None)


def _summary(account: Account, row: KeypairRow, saved_fingerprint: str | None = None) -> Item:
    id, fingerprint = kinds.key_pair_id(row), saved_fingerprint or _public_fingerprint(row)
    return {"KeyPairId": id, "KeyName": row.name, "KeyFingerprint": fingerprint, "Tags": tags.shown(account, id)}


def _public_fingerprint(row: KeypairRow) -> str:
    """Return AWS's fingerprint of a public key. A type that AWS lacks keeps the fingerprint of the Compute API."""
    key_type, data = row.public_key.split()[:2]
    if key_type == "ssh-ed25519":
        return base64.b64encode(hashlib.sha256(base64.b64decode(data)).digest()).decode()
    if key_type != "ssh-rsa":
        return str(row.fingerprint)
    key = serialization.load_ssh_public_key(f"{key_type} {data}".encode())
    der = key.public_bytes(_DER, serialization.PublicFormat.SubjectPublicKeyInfo)
    return hashlib.md5(der, usedforsecurity=False).digest().hex(":")
