"""Key pairs: public halves kept per user; a private half made here is shown once and forgotten.

Functions that touch rows run inside a transaction of the store; `generate` and `read_public` do not.
"""

from __future__ import annotations

import base64
import binascii
import contextlib
import datetime
import hashlib

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa

from nova0.controller import certificates, numbers
from nova0.controller.db.compute_tables import KeypairRow
from nova0.controller.db.sql.pages import Order
from nova0.controller.errors import BadRequest, Conflict, NotFound

GENERATED_BITS = 2048
CERTIFICATE_LIFE = datetime.timedelta(days=3650)


def read_public(public_key: str, kind: str) -> str:
    """The fingerprint of an imported public key (MD5 in the ssh form, SHA-1 for x509), or BadRequest."""
    try:
        if kind == "x509":
            certificate = x509.load_pem_x509_certificate(public_key.encode())
            return _colons(hashlib.sha1(certificate.public_bytes(serialization.Encoding.DER)).hexdigest())  # noqa: S324
        parts = public_key.split()
        if len(parts) < 2:
            raise ValueError("the key type or data is missing")
        data = base64.b64decode(parts[1], validate=True)
        if data[4 : 4 + len(parts[0])] != parts[0].encode():  # the data repeat their kind after a length
            raise ValueError("the key type does not match the key data")
        with contextlib.suppress(UnsupportedAlgorithm):  # kinds the library does not know, as security keys
            serialization.load_ssh_public_key(" ".join(parts[:2]).encode())
        return _colons(hashlib.md5(data, usedforsecurity=False).hexdigest())
    except (ValueError, binascii.Error, UnsupportedAlgorithm, x509.InvalidVersion) as error:
        raise BadRequest(f"Keypair data is invalid: failed to generate fingerprint ({error})") from error


def generate(kind: str) -> tuple[str, str, str]:
    """(private key as PEM, public key, fingerprint). Takes tens of milliseconds: call through `native.offload`."""
    private = rsa.generate_private_key(public_exponent=65537, key_size=GENERATED_BITS)
    if kind == "x509":
        return _certified(private)
    public = private.public_key().public_bytes(serialization.Encoding.OpenSSH, serialization.PublicFormat.OpenSSH)
    text = public.decode() + " Generated-by-nova0"
    pem = private.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.TraditionalOpenSSL, serialization.NoEncryption()
    )
    return pem.decode(), text, read_public(text, "ssh")


def create(user_id: str, name: str, kind: str, public_key: str, fingerprint: str) -> KeypairRow:
    if KeypairRow.get_or_none(KeypairRow.user_id == user_id, KeypairRow.name == name) is not None:
        raise Conflict(f"Key pair '{name}' already exists.")
    return KeypairRow.create(user_id=user_id, name=name, type=kind, public_key=public_key, fingerprint=fingerprint)


def get(user_id: str, name: str) -> KeypairRow:
    row = KeypairRow.get_or_none(KeypairRow.user_id == user_id, KeypairRow.name == name)
    if row is None:
        raise NotFound(f"Keypair {name} not found for user {user_id}")
    return row


def listed(user_id: str, marker: str | None = None, limit: int = numbers.MOST - 1) -> tuple[list[KeypairRow], bool]:
    """By name, and whether more remain. ApiError 400: unknown marker."""
    return Order([], KeypairRow.name).page(KeypairRow.select().where(KeypairRow.user_id == user_id), marker, limit)


def _certified(private: rsa.RSAPrivateKey) -> tuple[str, str, str]:
    """A self-signed certificate as the public half, for guests that log in by one."""
    purposes = [x509.ExtendedKeyUsageOID.CLIENT_AUTH]
    certificate = certificates.issue(
        "nova0", private.public_key(), private, lifetime=CERTIFICATE_LIFE, purposes=purposes
    )
    text = certificate.public_bytes(serialization.Encoding.PEM).decode()
    return certificates.private_bytes(private).decode(), text, read_public(text, "x509")


def _colons(digits: str) -> str:
    return ":".join(digits[at : at + 2] for at in range(0, len(digits), 2))
