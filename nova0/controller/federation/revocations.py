"""Keeps a restore from reviving the access that a provider or an administrator ended after the backup."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from nova0.controller.db.identity_tables import UserRow
from nova0.controller.db.transfer.comparison import Comparison
from nova0.controller.federation import accounts, vpn_clients
from nova0.controller.federation.tables import AccountRow, GroupClassRow, MappingRow, ProtocolRow, ProviderRow
from nova0.controller.network.wireguard import vpns

_SETTINGS = ("issuer", "settings", "secret", "remote_ids", "authorization_ttl", "max_session_age", "check_interval")


def carry_over(comparison: Comparison) -> Iterator[str]:
    yield from _accounts(comparison)
    yield from _providers(comparison)
    yield from _rules(comparison)
    for client in vpn_clients.outdated():
        vpns.toggle_suspension(client)


def _accounts(comparison: Comparison) -> Iterator[str]:
    """Keep the providers' latest statements. The restored refresh tokens may have been used already."""
    for old, new in comparison.pairs(AccountRow, "user_id"):
        if new:
            AccountRow.put(**new.__data__ | {"granted": old.granted, "digest": ""})
    for user, later in comparison.pairs(UserRow, "id"):
        if later and later.valid_until != user.valid_until:
            UserRow.change({"id": user.id}, valid_until=later.valid_until)
            if later.is_suspended:
                yield f"user {user.name} stays suspended"


def _providers(comparison: Comparison) -> Iterator[str]:
    for old, new in comparison.pairs(ProviderRow, "id"):
        new = new if new and (new.kind, new.domain_id) == (old.kind, old.domain_id) else None
        ProviderRow.change({"id": old.id}, checked_at=None, checking_until=0.0)
        if new and any(getattr(old, name) != getattr(new, name) for name in _SETTINGS):
            ProviderRow.change({"id": old.id}, **{name: getattr(new, name) for name in _SETTINGS})
            yield f"identity provider {old.id} keeps its current settings"
        if old.enabled and not (new and new.enabled):
            ProviderRow.change({"id": old.id}, enabled=False)
            accounts.suspend_all(old.id, "the provider was disabled")
            yield f"identity provider {old.id} is disabled"


def _rules(comparison: Comparison) -> Iterator[str]:
    """Keep the current rules, because the next sign-in would grant again what an older rule allowed."""
    kinds: tuple[Any, ...] = (
        ("mapping", MappingRow, ("id",)),
        ("protocol", ProtocolRow, ("provider_id", "id")),
        ("the rule of class", GroupClassRow, ("name",)),
    )
    for noun, table, key in kinds:
        for old, new in comparison.pairs(table, *key):
            if new is None:
                old.delete_instance()
                yield f"{noun} {getattr(old, key[-1])} stays deleted"
            elif new.__data__ != old.__data__:
                table.put(**new.__data__)
                yield f"{noun} {getattr(old, key[-1])} keeps its current settings"
    for mapping in comparison.later(MappingRow):
        if ProtocolRow.where("mapping_id = ?", mapping.id):
            MappingRow.put(**mapping.__data__)
