"""Reads the CA certificates and the secrets that commands accept as files. Each function raises Failure."""

from __future__ import annotations

import sys
from contextlib import suppress
from getpass import getpass

from nova0.cli.failure import Failure
from nova0.system import user_text

MAX_BYTES = 1 << 19


def certificates(path: str) -> str:
    """Return the certificates of a PEM or DER file as PEM, without any private key or other text."""
    from cryptography import x509
    from cryptography.hazmat.primitives.serialization import Encoding

    raw = _read(path)
    with suppress(ValueError):
        return x509.load_der_x509_certificate(raw).public_bytes(Encoding.PEM).decode()
    try:
        lines = filter(None, map(str.strip, user_text.decode(raw).content.splitlines()))
        found = x509.load_pem_x509_certificates("\n".join(lines).encode())
    except ValueError:
        raise Failure(f"{path} must contain certificates in PEM or DER format", code=2) from None
    return "".join(one.public_bytes(Encoding.PEM).decode() for one in found)


def secret(path: str | None, prompt: str) -> str:
    """Return a file's only line, including its spaces. Without a path, or with "-", prompt or read standard input."""
    if not path or path == "-":
        return getpass(f"{prompt}: ") if sys.stdin.isatty() else sys.stdin.readline(MAX_BYTES).rstrip("\r\n")
    try:
        lines = [line for line in user_text.decode(_read(path)).checked(with_comments=True).split("\n") if line.strip()]
    except user_text.TextError as error:
        raise Failure(f"cannot read {path}: {error}", code=2) from None
    if len(lines) != 1:
        raise Failure(f"{path} must contain the secret on one line, and nothing else", code=2)
    return lines[0]


def payload(path: str) -> bytes:
    """Return the exact bytes of a file. With "-", prompt or read standard input."""
    if path != "-":
        return _read(path)
    return getpass("Secret: ").encode() if sys.stdin.isatty() else sys.stdin.buffer.read(MAX_BYTES + 1)


def pem(path: str) -> str:
    """Return the text of a PEM file, including any private key."""
    with suppress(user_text.TextError):
        if "-----BEGIN " in (text := user_text.decode(_read(path)).content):
            return text
    raise Failure(f"{path} is not in PEM format: it has no line that starts with -----BEGIN", code=2)


def _read(path: str) -> bytes:
    try:
        with open(path, "rb") as file:
            raw = file.read(MAX_BYTES + 1)
    except OSError as error:
        raise Failure(f"cannot read {path}: {error.strerror}", code=2) from None
    if len(raw) > MAX_BYTES:
        raise Failure(f"{path} is larger than {MAX_BYTES >> 10} KiB", code=2)
    return raw
