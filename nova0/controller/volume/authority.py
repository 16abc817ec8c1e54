"""The cluster's certificate authority for NBD in TLS. Its key is in the store, so that a backup has it.

Its certificates hold at all times: neither a date nor a wrong clock may end a guest's I/O. What a host may reach is
decided by its exports.
"""

from __future__ import annotations

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID

from nova0.controller import certificates
from nova0.controller.db.operation_tables import FactRow
from nova0.mesh.errors import BadArguments
from nova0.objects.volume import HostCertificate, tls_name

_FACT = "volume_authority"


class Authority:
    def __init__(self, kept: dict[str, str]) -> None:
        key = serialization.load_der_private_key(bytes.fromhex(kept["key"]), password=None)
        assert isinstance(key, ec.EllipticCurvePrivateKey)
        self._key, self._certificate = key, bytes.fromhex(kept["certificate"])

    def certify(self, host: str, public_key: bytes) -> HostCertificate:
        """Raises BadArguments."""
        try:
            key = serialization.load_der_public_key(public_key)
        except (ValueError, UnsupportedAlgorithm):
            key = None
        if not isinstance(key, ec.EllipticCurvePublicKey) or not isinstance(key.curve, ec.SECP256R1):
            raise BadArguments("public_key must be a DER-encoded P-256 key", field="public_key")
        name, ends = tls_name(host, public_key), [ExtendedKeyUsageOID.SERVER_AUTH, ExtendedKeyUsageOID.CLIENT_AUTH]
        issuer = x509.load_der_x509_certificate(self._certificate)
        made = certificates.issue(
            name, key, self._key, issuer=issuer, lifetime=None, names=[x509.DNSName(name)], purposes=ends
        )
        return HostCertificate(certificate=made.public_bytes(serialization.Encoding.DER), authority=self._certificate)


def new() -> dict[str, str]:
    """What is kept of an authority."""
    key, der = ec.generate_private_key(ec.SECP256R1()), serialization.Encoding.DER
    certificate = certificates.issue("nova0 volumes", key.public_key(), key, lifetime=None, is_authority=True)
    private = certificates.private_bytes(key, der)
    return {"key": private.hex(), "certificate": certificate.public_bytes(der).hex()}


def of_cluster() -> Authority:
    """In a transaction that may write: it is made when it is first needed."""
    fact = FactRow.one("name", _FACT)
    kept = fact.value if fact else new()
    if fact is None:
        FactRow.put(name=_FACT, value=kept)
    return Authority(kept)
