"""Gives load balancers a verified and encrypted copy of a certificate, a CA bundle or a revocation list."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path
from typing import Literal

from nova0.controller.caller import Caller, authorize
from nova0.controller.context import RequestContext
from nova0.controller.errors import ApiError, BadRequest, Refused
from nova0.controller.secrets import access, sealing, tls_formats
from nova0.controller.secrets.tables import ContainerRow, SecretRow
from nova0.system.fair_share import Slots, SlotsBusy

LABEL = "tls"
TIMEOUT_S = 30.0
_slots = Slots(2)


def read(caller: Caller, reference: str, kind: Literal["certificate", "ca", "crl"]) -> str:
    """Return the sealed PEM form of a secret or a container of this cloud. Call this outside a transaction.

    A certificate consists of the leaf, its chain and its unencrypted key. Raise BadRequest if the reference or its
    content is unusable, and ApiError with status 503 if the master key is.
    """
    authorize("member", caller.context, "secrets:payload")
    state_dir = caller.services.state_dir
    try:
        rows = caller.store.read(lambda: _secrets(caller.context, reference, kind))
        parts = {name: sealing.unseal(state_dir, row.sealed, row.id) for name, row in rows.items()}
        pem = _normalized(caller.context.project_id, kind, parts)
    except Refused as error:
        raise BadRequest(f"Cannot use {reference[:255]} for TLS. {error.message}") from None
    return sealing.seal(caller.services, pem, LABEL)


def unseal(state_dir: Path, sealed: str) -> str:
    """Return the PEM text that `read` has sealed, or raise ApiError.

    It can run inside a transaction. Call `wrapping.preload` before that transaction begins.
    """
    return sealing.unseal(state_dir, sealed, LABEL, preloaded=True).decode()


def _secrets(context: RequestContext, reference: str, kind: str) -> dict[str, SecretRow]:
    """Return the secrets by their names in a certificate container. A single secret is named `certificate`."""
    collection, id = access.parse_reference(reference)
    ids = {"certificate": id}
    if collection == "containers" or (collection is None and ContainerRow.one("id", id)):
        container = access.find(context, ContainerRow, id, "use")
        if container.type != "certificate" or kind == "crl":
            raise BadRequest(f"Name a secret, because a container of the type {container.type} cannot be used here.")
        ids = {name: id for name, id in container.entries if kind == "certificate" or "private_key" not in name}
    rows = {name: access.find(context, SecretRow, id, "use") for name, id in ids.items()}
    for row in rows.values():
        if not row.sealed:
            raise BadRequest(f"Secret {row.id} has no payload.")
    return rows


def _normalized(project_id: str, kind: str, parts: dict[str, bytes]) -> bytes:
    try:
        with _slots.take(project_id, TIMEOUT_S):
            done = subprocess.run(
                [sys.executable, "-P", "-m", tls_formats.__name__, kind],
                input=json.dumps({name: data.hex() for name, data in parts.items()}).encode(),
                capture_output=True,
                timeout=TIMEOUT_S,
                check=False,
            )
    except (SlotsBusy, subprocess.TimeoutExpired):
        raise ApiError(503, "The controller is too busy to check a certificate. Retry the request.") from None
    if done.returncode == tls_formats.REFUSED:
        raise BadRequest(done.stdout.decode())
    if done.returncode:
        raise BadRequest(
            f"It cannot be decoded with {tls_formats.MAX_CPU_S} s of CPU time and {tls_formats.MAX_MEMORY_MIB} MiB of "
            "memory. Use a smaller key, or export it without encryption."
        )
    return done.stdout
