"""The cloud's own certificate authority and the API server's certificate: made once, kept, renewed on change.

No framework, no socket: files in, files out.
"""

from __future__ import annotations

import datetime
import ipaddress
import socket
from dataclasses import dataclass
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID

from nova0.controller import certificates
from nova0.system import atomic_file

CA_DAYS = 3650
SERVER_DAYS = 825  # what the strictest clients accept
RENEW_BEFORE_DAYS = 30


@dataclass(frozen=True)
class TlsFiles:
    """PEM files: the authority clients trust, and what the API server shows."""

    ca: Path
    certificate: Path
    key: Path


def ensure(folder: Path, names: list[str]) -> TlsFiles:
    """Files for a server reached as `names` (addresses or host names), made or renewed where needed.

    The authority stays the same for the life of `folder`, so that clients need to be told only once."""
    ensure_authority(folder)
    files, ca_key_path = TlsFiles(folder / "ca.pem", folder / "server.pem", folder / "server.key"), folder / "ca.key"
    wanted = sorted({*names, "localhost", "127.0.0.1", socket.gethostname()})
    if _serves(files, wanted):
        return files
    ca_key_read = serialization.load_pem_private_key(ca_key_path.read_bytes(), password=None)
    assert isinstance(ca_key_read, ec.EllipticCurvePrivateKey)
    authority = x509.load_pem_x509_certificate(files.ca.read_bytes())
    key = ec.generate_private_key(ec.SECP256R1())
    certificate = certificates.issue(
        "nova0 API",
        key.public_key(),
        ca_key_read,
        issuer=authority,
        lifetime=datetime.timedelta(days=SERVER_DAYS),
        names=[_name(name) for name in wanted],
        purposes=[ExtendedKeyUsageOID.SERVER_AUTH],
    )
    atomic_file.write(files.key, certificates.private_bytes(key), 0o600)
    atomic_file.write(files.certificate, certificate.public_bytes(serialization.Encoding.PEM), 0o644)
    return files


def ensure_authority(folder: Path) -> None:
    """Create the certificate authority if it is missing."""
    folder.mkdir(parents=True, exist_ok=True, mode=0o755)
    if not ((folder / "ca.pem").exists() and (folder / "ca.key").exists()):
        key = ec.generate_private_key(ec.SECP256R1())
        atomic_file.write(folder / "ca.key", certificates.private_bytes(key), 0o600)
        atomic_file.write(folder / "ca.pem", _authority(key).public_bytes(serialization.Encoding.PEM), 0o644)


def _serves(files: TlsFiles, wanted: list[str]) -> bool:
    if not (files.certificate.exists() and files.key.exists()):
        return False
    certificate = x509.load_pem_x509_certificate(files.certificate.read_bytes())
    left = certificate.not_valid_after_utc - datetime.datetime.now(datetime.UTC)
    names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    have = {str(name.value) for name in names}
    return left.days > RENEW_BEFORE_DAYS and set(wanted) <= have


def _authority(key: ec.EllipticCurvePrivateKey) -> x509.Certificate:
    name = f"nova0 CA of {socket.gethostname()}"[:64]
    return certificates.issue(name, key.public_key(), key, lifetime=datetime.timedelta(days=CA_DAYS), is_authority=True)


def _name(name: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(name))
    except ValueError:
        return x509.DNSName(name)
