"""Issues and revokes user certificates, and signs revocation lists. A member's first use creates a project's CA."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from typing import NamedTuple

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from nova0.controller import certificates
from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.db.base_table import now
from nova0.controller.errors import ApiError, Forbidden, NotFound
from nova0.controller.identity.credentials import KEY_FILE, Vault
from nova0.controller.pki.tables import AuthorityRow, CertificateRow
from nova0.system.threads import offload_for

LIFETIME = timedelta(days=365)
CRL_LIFETIME = timedelta(days=7)
MAX_PER_USER = 100  # Revoked certificates count until they expire, because they stay in the CRL.
_NO_AUTHORITY = "The project has no certificate authority yet. A member can create it with `nova0 cert root`."
_PEM = serialization.Encoding.PEM


class Issued(NamedTuple):
    row: CertificateRow
    certificate: str
    private_key: str


@service_call("compute POST /certificates", needs="member", resource="certificate")
def issue(caller: Caller) -> Issued:
    """Create a key and a TLS client certificate whose common name is the caller's user ID."""
    issuer, signing_key = _open(caller, _authority(caller))
    key, user_id = ec.generate_private_key(ec.SECP256R1()), caller.context.user_id
    purposes = [x509.ExtendedKeyUsageOID.CLIENT_AUTH]
    certificate = certificates.issue(
        user_id, key.public_key(), signing_key, lifetime=LIFETIME, issuer=issuer, purposes=purposes
    )

    def save() -> CertificateRow:
        if (
            len(
                CertificateRow.where(
                    "user_id = ? AND project_id = ? AND expires_at > ?", user_id, caller.project_id, now()
                )
            )
            >= MAX_PER_USER
        ):
            raise Forbidden(f"A user can have at most {MAX_PER_USER} unexpired certificates in a project.", "OverQuota")
        return CertificateRow.create(
            serial=f"{certificate.serial_number:x}",
            project_id=caller.project_id,
            user_id=user_id,
            expires_at=certificate.not_valid_after_utc.timestamp(),
        )

    return Issued(
        caller.store.write(save), certificate.public_bytes(_PEM).decode(), certificates.private_bytes(key).decode()
    )


@service_call("compute GET /certificates", needs="reader", resource="certificate")
def unexpired(caller: Caller) -> list[CertificateRow]:
    """Return the project's certificates that have not expired, the oldest first."""
    condition = "project_id = ? AND expires_at > ? ORDER BY created_at, serial"
    return caller.store.read(lambda: CertificateRow.where(condition, caller.project_id, now()))


@service_call("compute GET /certificates/root", needs="reader", resource="certificate")
def root(caller: Caller) -> str:
    """Return the certificate of the project's CA. Only a member's request creates a missing CA."""
    if "member" in caller.context.roles:
        return str(_authority(caller).certificate)
    if row := caller.store.read(lambda: AuthorityRow.one("project_id", caller.project_id)):
        return str(row.certificate)
    raise NotFound(_NO_AUTHORITY)


@service_call("compute DELETE /certificates/{id}", needs="member", resource="certificate")
@transactional
def revoke(caller: Caller, serial: str) -> None:
    """Revoke one of the caller's certificates. A project's manager can revoke any of them."""
    row = CertificateRow.one("serial", serial.lower().replace(":", "").lstrip("0"))
    if row is None or not caller.context.can_see(row.project_id):
        raise NotFound.of("Certificate", serial)
    if row.user_id != caller.context.user_id and "manager" not in caller.context.roles:
        raise Forbidden("Only a manager of the project can revoke another user's certificate.")
    CertificateRow.change({"serial": row.serial, "revoked_at": None}, revoked_at=now())


def revocation_list(caller: Caller, project_id: str) -> bytes:
    """Return a project's current CRL in PEM. It is public, so that servers can fetch it without a login."""
    revoked = "project_id = ? AND revoked_at IS NOT NULL AND expires_at > ? ORDER BY revoked_at"
    authority, rows = caller.store.read(
        lambda: (
            AuthorityRow.one("project_id", project_id),
            CertificateRow.where(revoked, project_id, now() - CRL_LIFETIME.total_seconds()),
        )
    )
    if authority is None:
        raise NotFound(_NO_AUTHORITY)
    issuer, key = _open(caller, authority)
    moment = datetime.now(UTC)
    entries = [
        x509.RevokedCertificateBuilder(int(row.serial, 16), datetime.fromtimestamp(row.revoked_at or 0, UTC)).build()
        for row in rows
    ]
    builder = (
        x509.CertificateRevocationListBuilder(issuer.subject, revoked_certificates=entries)
        .last_update(moment - certificates.CLOCK_SKEW)
        .next_update(moment + CRL_LIFETIME)
        .add_extension(x509.CRLNumber(int(moment.timestamp() * 1000)), critical=False)
        .add_extension(x509.AuthorityKeyIdentifier.from_issuer_public_key(key.public_key()), critical=False)
    )
    return offload_for(caller.context.project_id, builder.sign, key, hashes.SHA256()).public_bytes(_PEM)


def _authority(caller: Caller) -> AuthorityRow:
    project_id = caller.project_id
    if row := caller.store.read(lambda: AuthorityRow.one("project_id", project_id)):
        return row
    key = ec.generate_private_key(ec.SECP256R1())
    certificate = certificates.issue(
        f"nova0 project {project_id}"[:64], key.public_key(), key, lifetime=None, is_authority=True
    )
    sealed = Vault(caller.services.state_dir).sealed(certificates.private_bytes(key).decode())
    columns = {"project_id": project_id, "certificate": certificate.public_bytes(_PEM).decode(), "sealed_key": sealed}
    return caller.store.write(lambda: AuthorityRow.one("project_id", project_id) or AuthorityRow.create(**columns))


def _open(caller: Caller, row: AuthorityRow) -> tuple[x509.Certificate, ec.EllipticCurvePrivateKey]:
    if (text := Vault(caller.services.state_dir).opened(row.sealed_key)) is None:
        raise ApiError(500, f"The CA's key was encrypted with another {KEY_FILE}: restore that file from a backup.")
    key = serialization.load_pem_private_key(text.encode(), None)
    assert isinstance(key, ec.EllipticCurvePrivateKey)
    return x509.load_pem_x509_certificate(row.certificate.encode()), key
