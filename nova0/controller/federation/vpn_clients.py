"""Suspends the VPN clients whose creators have lost their access, and resumes them when the access returns."""

from __future__ import annotations

from pathlib import Path

import msgspec

from nova0.controller.auth.tokens import Claims, TokenInvalid, look_up
from nova0.controller.db.identity_tables import UserRow
from nova0.controller.db.store import Store
from nova0.controller.network.wireguard import vpns
from nova0.controller.network.wireguard.tables import Sponsor, VpnClientRow


def enforce(store: Store, state_dir: Path) -> None:
    if store.read(outdated):
        store.write(update)


def update() -> None:
    """Bring all clients up to date inside a transaction."""
    for client in outdated():
        vpns.announce(vpns.toggle_suspension(client))


def outdated() -> list[VpnClientRow]:
    clients = VpnClientRow.where("sponsors IS NOT NULL")
    return [
        one
        for one in clients
        if one.is_suspended == all(map(_has_access, msgspec.convert(one.sponsors, list[Sponsor])))
    ]


def _has_access(sponsor: Sponsor) -> bool:
    if (user := UserRow.one("id", sponsor.user_id)) is None:
        return False
    claims = Claims(
        user_id=user.id,
        methods=[],
        scope=sponsor.scope,
        scope_id=sponsor.scope_id,
        issued_at=0,
        expires_at=0,
        audit_ids=[""],
        series=user.token_series,
    )
    try:
        return look_up(claims).effective_roles.issuperset(sponsor.roles)
    except TokenInvalid:
        return False
