"""The cluster's certificate authority for NBD in TLS. Its key is in the store, so that a backup has it.

Its certificates hold at all times: neither a date nor a wrong clock may end a guest's I/O. What a host may reach is
decided by its exports.
"""

from __future__ import annotations

import datetime

from cryptography import x509
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from nova0.controller.db.operation_tables import FactRow
from nova0.mesh.errors import BadArguments
from nova0.objects.volume import HostCertificate, tls_name

_FACT = "volume_authority"
_FROM, _UNTIL = datetime.datetime(1970, 1, 1, 0, 0, 1), datetime.datetime(9999, 12, 31, 23, 59, 59)  # RFC 5280: no end
_NAME = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "nova0 volumes")])
_USES = ("digital_signature", "content_commitment", "key_encipherment", "data_encipherment", "key_agreement")
_USES_NONE = dict.fromkeys((*_USES, "key_cert_sign", "crl_sign", "encipher_only", "decipher_only"), False)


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
        made = (
            _begun(x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)]), key)
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(x509.SubjectAlternativeName([x509.DNSName(name)]), critical=False)
            .add_extension(x509.ExtendedKeyUsage(ends), critical=False)
            .sign(self._key, hashes.SHA256())
        )
        return HostCertificate(certificate=made.public_bytes(serialization.Encoding.DER), authority=self._certificate)


def new() -> dict[str, str]:
    """What is kept of an authority."""
    key, der = ec.generate_private_key(ec.SECP256R1()), serialization.Encoding.DER
    certificate = (
        _begun(_NAME, key.public_key())
        .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        .add_extension(x509.KeyUsage(**_USES_NONE | {"key_cert_sign": True}), critical=True)
        .sign(key, hashes.SHA256())
    )
    private = key.private_bytes(der, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    return {"key": private.hex(), "certificate": certificate.public_bytes(der).hex()}


def of_cluster() -> Authority:
    """In a transaction that may write: it is made when it is first needed."""
    fact = FactRow.one("name", _FACT)
    kept = fact.value if fact else new()
    if fact is None:
        FactRow.put(name=_FACT, value=kept)
    return Authority(kept)


def _begun(subject: x509.Name, key: ec.EllipticCurvePublicKey) -> x509.CertificateBuilder:
    return x509.CertificateBuilder(_NAME, subject, key, x509.random_serial_number(), _FROM, _UNTIL)
