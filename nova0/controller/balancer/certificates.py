"""Keeps a load balancer's copies of the secrets that its listeners and pools refer to."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Literal

from nova0.controller.balancer.tables import BalancerCertificateRow
from nova0.controller.balancer.tree import Tree
from nova0.controller.caller import Caller
from nova0.controller.errors import BadRequest
from nova0.controller.secrets import tls

Use = Literal["certificate", "ca", "crl"]
Sealed = dict[tuple[str, str], str]  # The keys are a use and a reference.
MAX_SECRETS, MAX_BYTES = 64, 1 << 20
_USES: dict[str, Use] = {
    "default_tls_container_ref": "certificate",  # The default certificate must precede those for SNI.
    "sni_container_refs": "certificate",
    "tls_container_ref": "certificate",
    "client_ca_tls_container_ref": "ca",
    "ca_tls_container_ref": "ca",
    "client_crl_container_ref": "crl",
    "crl_container_ref": "crl",
}
_TOO_MANY = f"The limit for one load balancer is {MAX_SECRETS} secrets with {MAX_BYTES >> 10} KiB in total."


def references(values: Any) -> Iterator[tuple[Use, str]]:
    """Yield the references to secrets in a JSON value, at any depth."""
    if isinstance(values, dict):
        for name, use in _USES.items():
            given = values.get(name)
            yield from (
                (use, one) for one in (given if isinstance(given, list) else [given]) if one and isinstance(one, str)
            )
        values = list(values.values())
    for one in values if isinstance(values, list) else ():
        yield from references(one)


def read(caller: Caller, values: Any) -> Sealed:
    """Read the secrets that a request names, with the caller's rights. Call this outside a transaction."""
    wanted = set(references(values))
    if len(wanted) > MAX_SECRETS:
        raise BadRequest(_TOO_MANY)
    return {(use, reference): tls.read(caller, reference, use) for use, reference in wanted}


def stored(balancer_id: str) -> Sealed:
    return {
        (one.kind, one.reference): one.sealed for one in BalancerCertificateRow.where("balancer_id = ?", balancer_id)
    }


def keep(tree: Tree, new: Sealed) -> None:
    """Store the new copies, and delete those that no part refers to."""
    before = stored(tree.row.id)
    known = before | new
    after: Sealed = {key: known[key] for key in references([one.settings for one in tree.children(tree.row)])}
    if len(after) > MAX_SECRETS or sum(map(len, after.values())) > MAX_BYTES:
        raise BadRequest(_TOO_MANY)
    if after != before:
        delete(tree.row.id)
        for (use, reference), sealed in after.items():
            BalancerCertificateRow.create(balancer_id=tree.row.id, kind=use, reference=reference, sealed=sealed)


def delete(balancer_id: str) -> None:
    BalancerCertificateRow.delete().where(BalancerCertificateRow.balancer_id == balancer_id).execute()
