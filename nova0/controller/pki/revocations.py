"""Revokes certificates on behalf of other features. Call these functions inside a transaction."""

from __future__ import annotations

from collections.abc import Iterator

from nova0.controller.db.base_table import now
from nova0.controller.db.identity_tables import ProjectRow
from nova0.controller.db.transfer.comparison import Comparison
from nova0.controller.pki.tables import AuthorityRow, CertificateRow


def carry_over(comparison: Comparison) -> Iterator[str]:
    """Keep the revocation lists complete. A newer certificate is still valid, so it must remain revocable too."""
    for authority in comparison.later(AuthorityRow):
        if ProjectRow.one("id", authority.project_id) and not AuthorityRow.one("project_id", authority.project_id):
            AuthorityRow.create(**authority.__data__)
    for old, new in comparison.pairs(CertificateRow, "serial"):
        if old.revoked_at is None and (new is None or new.revoked_at) and old.expires_at > now():
            CertificateRow.change({"serial": old.serial}, revoked_at=new.revoked_at if new else now())
            yield f"certificate {old.serial} is revoked"
    for row in comparison.later(CertificateRow):
        if AuthorityRow.one("project_id", row.project_id) and not CertificateRow.one("serial", row.serial):
            CertificateRow.create(**row.__data__)


def release_user(user_id: str) -> None:
    """Revoke the certificates of a user who is being deleted."""
    CertificateRow.change({"user_id": user_id, "revoked_at": None}, revoked_at=now())
