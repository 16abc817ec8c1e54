"""Describes load balancers to their hosts. Call these functions inside a transaction."""

from __future__ import annotations

from ipaddress import ip_address
from pathlib import Path

import msgspec

from nova0.controller.balancer import addresses, certificates, profiles
from nova0.controller.balancer import ports as balancer_ports
from nova0.controller.balancer.kinds import LISTENER, MEMBER, MONITOR, POLICY, POOL, RULE
from nova0.controller.balancer.settings import Values
from nova0.controller.balancer.tables import BalancerRow
from nova0.controller.balancer.tree import Part, Tree
from nova0.controller.errors import ApiError
from nova0.controller.secrets import tls
from nova0.objects.errors import NetworkError
from nova0.objects.network.balancers import BalancerView

Pem = dict[tuple[str, str], str]  # This is `certificates.Sealed` after decryption.


def revisions(host: str) -> dict[str, int]:
    return {one.id: one.revision for one in BalancerRow.where("host = ?", host, names=("id", "revision"))}


def view(host: str, id: str, state_dir: Path) -> BalancerView | None:
    """Return the enabled parts. A disabled pool remains without members, so that no other pool gets its requests."""
    row = BalancerRow.one("id", id)
    if row is None or row.host != host:
        return None
    tree, pem = Tree(row), _decrypted(id, state_dir)
    values = profiles.data(profiles.FLAVOR, row) | {
        "id": id,
        "revision": row.revision,
        "port_ids": sorted((one.id for one in balancer_ports.of(id)), key=lambda one: one != row.vip_port_id),
        "vips": tree.vips,
        "host_addresses": sorted(addresses.host_addresses()),
        "listeners": [_listener(tree, one, pem) for one in tree.enabled(row, LISTENER) if not row.is_suspended],
        "pools": [
            _pool(tree, one, pem) for one in tree.all(POOL) if row.settings["admin_state_up"] and not row.is_suspended
        ],
    }
    try:
        return msgspec.convert(values, BalancerView)
    except msgspec.ValidationError as error:  # The host reports this, so that the status does not stay pending.
        raise NetworkError(f"load balancer {id} has invalid settings: {error}") from None


def _decrypted(id: str, state_dir: Path) -> Pem:
    try:
        return {key: tls.unseal(state_dir, sealed) for key, sealed in certificates.stored(id).items()}
    except ApiError as error:
        raise NetworkError(error.message) from None


def _listener(tree: Tree, part: Part, pem: Pem) -> Values:
    settings: Values = part.settings
    return settings | {
        "id": part.id,
        "headers": [name for name, value in settings["insert_headers"].items() if value.lower() == "true"],
        "policies": [
            policy.settings | {"rules": [one.settings for one in rules]}
            for policy in tree.enabled(part, POLICY)
            if (rules := tree.enabled(policy, RULE))
        ],
        "tls": _tls(settings, pem) if settings["protocol"] == "TERMINATED_HTTPS" else None,
    }


def _pool(tree: Tree, part: Part, pem: Pem) -> Values:
    settings: Values = part.settings
    return settings | {
        "id": part.id,
        "members": [
            one.settings | {"id": one.id, "address": str(ip_address(one.settings["address"]))}
            for one in tree.enabled(part, MEMBER)
        ],
        "monitor": next((one.settings for one in tree.enabled(part, MONITOR)), None),
        "tls": _tls(settings, pem) if settings["tls_enabled"] else None,
    }


def _tls(settings: Values, pem: Pem) -> Values:
    used = dict.fromkeys(certificates.references(settings))
    return {
        "certificates": [pem[use, reference] for use, reference in used if use == "certificate"],
        **{use: pem[use, reference] for use, reference in used if use != "certificate"},
        "ciphers": settings["tls_ciphers"],
        "versions": settings["tls_versions"],
        "alpn": settings["alpn_protocols"],
    }
