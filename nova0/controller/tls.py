"""Creates the cloud's own certificate authority and the API's certificate.

Both are valid from 1970 and have no end date, so neither age nor a wrong clock can lock clients out. Apple's limit of
825 days applies only to certificates that start after June 2019.
"""

from __future__ import annotations

import ipaddress
import socket
from dataclasses import dataclass
from pathlib import Path

from cryptography import x509
from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID

from nova0.controller import certificates
from nova0.system import atomic_file

FORMER_CA = "ca-former.pem"  # This is the dated CA certificate of an earlier release, of which clients may have copies.
_CA_PREFIX, _SERVER_NAME = "nova0 CA of ", "nova0 API"


@dataclass(frozen=True)
class TlsFiles:
    """PEM files: the authority clients trust, and what the API server shows."""

    ca: Path
    certificate: Path
    key: Path


def ensure(folder: Path, names: list[str]) -> TlsFiles:
    """Return the files of a server with these addresses or host names, and create those that are missing.

    The authority keeps its name and key, so clients need its certificate only once."""
    ensure_authority(folder)
    files = TlsFiles(folder / "ca.pem", folder / "server.pem", folder / "server.key")
    wanted = sorted({*names, "localhost", "127.0.0.1", socket.gethostname()})
    exists = files.certificate.exists() and files.key.exists()
    if not (exists and set(wanted) <= {str(name.value) for name in _names_in(read(files.certificate))}):
        key = ec.generate_private_key(ec.SECP256R1())
        certificate = _server(folder, key, [_name(name) for name in wanted])
        files.certificate.unlink(missing_ok=True)  # A crash must not leave the old certificate with the new key.
        atomic_file.write(files.key, certificates.private_bytes(key), 0o600)
        _write(files.certificate, certificate)
    return files


def ensure_authority(folder: Path) -> None:
    """Create the certificate authority if it is missing."""
    folder.mkdir(parents=True, exist_ok=True, mode=0o755)
    if not ((folder / "ca.pem").exists() and (folder / "ca.key").exists()):
        key = ec.generate_private_key(ec.SECP256R1())
        atomic_file.write(folder / "ca.key", certificates.private_bytes(key), 0o600)
        _write(folder / "ca.pem", _authority(f"{_CA_PREFIX}{socket.gethostname()}"[:64], key))


def remove_dates(folder: Path) -> None:
    """Sign the dated certificates of an earlier release again, with the same names and keys but without dates.

    Certificates that an operator has put into the directory stay. Raise OSError or ValueError for an unusable file."""
    authority = read(folder / "ca.pem")
    name = _common_name(authority)
    if name.startswith(_CA_PREFIX) and not certificates.is_always_valid(authority):
        _write(folder / FORMER_CA, authority)
        _write(folder / "ca.pem", _authority(name, _key(folder / "ca.key")))
    if (path := folder / "server.pem").exists():
        server = read(path)
        if not certificates.is_always_valid(server) and _is_ours(server, authority):
            _write(path, _server(folder, _key(folder / "server.key"), _names_in(server)))


def read(path: Path) -> x509.Certificate:
    """Return the first certificate of a PEM file. Raise OSError or ValueError."""
    return x509.load_pem_x509_certificate(path.read_bytes())


def _write(path: Path, certificate: x509.Certificate) -> None:
    atomic_file.write(path, certificate.public_bytes(serialization.Encoding.PEM), 0o644)


def _key(path: Path) -> ec.EllipticCurvePrivateKey:
    key = serialization.load_pem_private_key(path.read_bytes(), password=None)
    if not isinstance(key, ec.EllipticCurvePrivateKey):
        raise ValueError(f"{path} is not an elliptic curve key")
    return key


def _authority(name: str, key: ec.EllipticCurvePrivateKey) -> x509.Certificate:
    return certificates.issue(name, key.public_key(), key, lifetime=None, is_authority=True)


def _server(folder: Path, key: ec.EllipticCurvePrivateKey, names: list[x509.GeneralName]) -> x509.Certificate:
    return certificates.issue(
        _SERVER_NAME,
        key.public_key(),
        _key(folder / "ca.key"),
        issuer=read(folder / "ca.pem"),
        lifetime=None,
        names=names,
        purposes=[ExtendedKeyUsageOID.SERVER_AUTH],
    )


def _is_ours(server: x509.Certificate, authority: x509.Certificate) -> bool:
    try:
        server.verify_directly_issued_by(authority)
    except (ValueError, TypeError, InvalidSignature):
        return False
    return _common_name(server) == _SERVER_NAME


def _common_name(certificate: x509.Certificate) -> str:
    return "".join(str(one.value) for one in certificate.subject.get_attributes_for_oid(x509.NameOID.COMMON_NAME))


def _names_in(certificate: x509.Certificate) -> list[x509.GeneralName]:
    return list(certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value)


def _name(name: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(name))
    except ValueError:
        return x509.DNSName(name)
