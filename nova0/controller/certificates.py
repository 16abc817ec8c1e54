"""Builds the X.509 certificates of the API, of volume traffic and of key pairs. Each has its own trust root."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import UTC, datetime, timedelta

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa

PrivateKey = ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey
PublicKey = ec.EllipticCurvePublicKey | rsa.RSAPublicKey
CLOCK_SKEW = timedelta(days=1)  # Lab machines often start with a wrong clock.
_FOREVER = datetime(1970, 1, 1, 0, 0, 1), datetime(9999, 12, 31, 23, 59, 59)  # RFC 5280 defines this end as "none".
_AUTHORITY_USAGE = x509.KeyUsage(
    digital_signature=False, content_commitment=False, key_encipherment=False, data_encipherment=False,
    key_agreement=False, key_cert_sign=True, crl_sign=True, encipher_only=False, decipher_only=False,
)  # fmt: skip


def issue(
    common_name: str,
    key: PublicKey,
    signing_key: PrivateKey,
    *,
    lifetime: timedelta | None,
    issuer: x509.Certificate | None = None,
    is_authority: bool = False,
    names: Sequence[x509.GeneralName] = (),
    purposes: Sequence[x509.ObjectIdentifier] = (),
) -> x509.Certificate:
    """Return a certificate for `key`. It is self-signed without an `issuer`, and always valid without a `lifetime`."""
    subject, now = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, common_name)]), datetime.now(UTC)
    start, end = (now - CLOCK_SKEW, now + lifetime) if lifetime else _FOREVER
    builder = (
        x509.CertificateBuilder(issuer.subject if issuer else subject, subject, key, x509.random_serial_number())
        .not_valid_before(start)
        .not_valid_after(end)
        .add_extension(x509.SubjectKeyIdentifier.from_public_key(key), critical=False)
    )
    if is_authority:
        builder = builder.add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
        builder = builder.add_extension(_AUTHORITY_USAGE, critical=True)
    elif issuer:
        builder = builder.add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
        for extension in issuer.extensions:  # A volume authority of an earlier release has no key identifier.
            if isinstance(extension.value, x509.SubjectKeyIdentifier):
                identifier = x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(extension.value)
                builder = builder.add_extension(identifier, critical=False)
    if names:
        builder = builder.add_extension(x509.SubjectAlternativeName(names), critical=False)
    if purposes:
        builder = builder.add_extension(x509.ExtendedKeyUsage(purposes), critical=False)
    return builder.sign(signing_key, hashes.SHA256())


def is_always_valid(certificate: x509.Certificate) -> bool:
    """Return whether `issue` made the certificate without a lifetime."""
    return certificate.not_valid_after_utc.year == _FOREVER[1].year


def private_bytes(key: PrivateKey, encoding: serialization.Encoding = serialization.Encoding.PEM) -> bytes:
    """Return the key in unencrypted PKCS #8 format."""
    return key.private_bytes(encoding, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
