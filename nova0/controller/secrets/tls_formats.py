"""Converts certificates, keys and revocation lists to PEM.

This file runs as a program with limits, because a file can demand hours of key derivation or primality tests.
"""

from __future__ import annotations

import base64
import codecs
import json
import os
import re
import resource
import ssl
import sys
import textwrap
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from typing import Any, get_args

from cryptography import x509
from cryptography.exceptions import InternalError, UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.serialization import pkcs7, pkcs12

from nova0.system import memfd

MAX_CPU_S = 5
MAX_MEMORY_MIB = 512
MAX_CHAIN = 16
REFUSED = 3  # With this exit status, the output is a message for the user.
PEM = serialization.Encoding.PEM
_BLOCK = re.compile(r"-----BEGIN ([A-Z0-9 ]{1,40})-----(.*?)-----END \1-----", re.DOTALL)
_HEADER = re.compile(r"(?:Proc-Type|DEK-Info): \S+")
_UNREADABLE = (ValueError, TypeError, InternalError, UnsupportedAlgorithm, x509.InvalidVersion)


class Unusable(Exception):
    """The message explains the problem, and contains nothing of the payload."""


def normalize(kind: str, parts: dict[str, bytes]) -> bytes:
    """Return the PEM form of the parts of a certificate container, or raise Unusable."""
    passphrase = parts.get("private_key_passphrase", b"")
    found = [
        one
        for name in ("certificate", "intermediates", "private_key")
        if name in parts
        for one in _objects(parts[name], passphrase)
    ]
    wanted = x509.CertificateRevocationList if kind == "crl" else x509.Certificate
    public: dict[bytes, Any] = {one.public_bytes(PEM): one for one in found if isinstance(one, wanted)}
    if not public:
        raise Unusable(f"It contains no {'revocation list' if kind == 'crl' else 'certificate'}.")
    if kind != "certificate":
        return b"".join(public)
    keys = {_private_pem(one): one for one in found if isinstance(one, get_args(PrivateKeyTypes))}
    if len(keys) != 1:
        raise Unusable(f"It contains {len(keys) or 'no'} private keys, but it needs exactly one.")
    [(key_pem, key)] = keys.items()
    pem = b"".join(one.public_bytes(PEM) for one in _chain(list(public.values()), key)) + key_pem
    _check_strength(pem)
    return pem


def _objects(data: bytes, passphrase: bytes) -> Iterator[Any]:
    """Yield the certificates, keys and revocation lists in PEM text, or in DER data that may be in base64."""
    is_wide = data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE))
    text = data.decode("utf-16" if is_wide else "utf-8-sig", errors="replace")
    if "-----BEGIN " not in text:
        with suppress(ValueError):
            data = base64.b64decode("".join(text.split()), validate=True)
        yield from _decoded("The payload", data, passphrase)
        return
    blocks = _BLOCK.findall(text)
    if not len(blocks) == text.count("-----BEGIN ") == text.count("-----END "):
        raise Unusable("A PEM block lacks its BEGIN or END line.")
    for number, (label, body) in enumerate(blocks, 1):
        if label.endswith(("PARAMETERS", "REQUEST", "PUBLIC KEY")):
            continue
        headers, encoded = _HEADER.findall(body), "".join(_HEADER.sub("", body).split())
        try:
            block = base64.b64decode(encoded, validate=True)
        except ValueError:
            raise Unusable(f"PEM block {number} is not valid base64.") from None
        if headers:  # OpenSSL's traditional key encryption has no DER form.
            lines = f"-----BEGIN {label}-----", *headers, "", *textwrap.wrap(encoded, 64), f"-----END {label}-----\n"
            block = "\n".join(lines).encode()
        yield from _decoded(f"PEM block {number}", block, passphrase)


def _decoded(what: str, data: bytes, passphrase: bytes) -> list[Any]:
    loaders: list[Callable[[bytes], Any]] = [x509.load_der_x509_certificate, x509.load_der_x509_crl]
    loaders += [
        partial(load, password=password or None)
        for password in dict.fromkeys((passphrase, passphrase.rstrip(b"\r\n"), b""))
        for load in (serialization.load_der_private_key, serialization.load_pem_private_key, _load_pkcs12)
    ]
    for load in (*loaders, pkcs7.load_der_pkcs7_certificates):
        with suppress(*_UNREADABLE):
            found = load(data)
            return found if isinstance(found, list) else [found]
    hint = (
        "the passphrase is wrong"
        if passphrase
        else "it is encrypted. Export it without a password, or use a certificate container with a passphrase"
    )
    raise Unusable(f"{what} is not a certificate, a key, a revocation list or a PKCS#12 bundle, or {hint}.")


def _load_pkcs12(data: bytes, password: bytes | None) -> list[Any]:
    key, leaf, others = pkcs12.load_key_and_certificates(data, password)
    return [key, leaf, *others]


def _chain(certificates: list[x509.Certificate], key: PrivateKeyTypes) -> list[x509.Certificate]:
    """Return the key's newest certificate, then its issuers in ascending order, and then the other certificates."""
    if len(certificates) > MAX_CHAIN:
        raise Unusable(f"It contains {len(certificates)} certificates, but the limit is {MAX_CHAIN}.")
    leaves = [one for one in certificates if one.public_key() == key.public_key()]
    if not leaves:
        raise Unusable("The private key does not match any of the certificates.")
    chain = [max(leaves, key=lambda one: one.not_valid_after_utc)]
    others = [one for one in certificates if one not in leaves]
    while others:
        chain.append(next((one for one in others if one.subject == chain[-1].issuer), others[0]))
        others.remove(chain[-1])
    return chain


def _private_pem(key: PrivateKeyTypes) -> bytes:
    return key.private_bytes(PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())


def _check_strength(pem: bytes) -> None:
    """Refuse what OpenSSL would not load on a host, such as a short key or a SHA-1 signature."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.set_ciphers("DEFAULT:@SECLEVEL=2")
    with memfd.holding(pem) as descriptor:
        try:
            context.load_cert_chain(f"/proc/self/fd/{descriptor}")
        except ssl.SSLError as error:
            raise Unusable(
                f"OpenSSL refuses it ({error.reason}). Use SHA-256 with ECDSA, or with RSA of at least 2048 bits."
            ) from None


def main() -> int:
    resource.setrlimit(resource.RLIMIT_CPU, (MAX_CPU_S,) * 2)
    resource.setrlimit(resource.RLIMIT_AS, (MAX_MEMORY_MIB << 20,) * 2)
    os.nice(5)
    parts = {name: bytes.fromhex(text) for name, text in json.load(sys.stdin).items()}
    try:
        sys.stdout.buffer.write(normalize(sys.argv[1], parts))
        return 0
    except Unusable as error:
        sys.stdout.write(str(error))
    except _UNREADABLE:
        sys.stdout.write("A certificate is malformed or uses an unsupported algorithm.")
    return REFUSED


if __name__ == "__main__":
    sys.exit(main())
