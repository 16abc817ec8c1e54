"""Creates, reads and deletes secrets."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any, NamedTuple

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.db.base_table import new_id, now
from nova0.controller.db.store import Store
from nova0.controller.errors import ApiError, BadRequest, Conflict, NotFound
from nova0.controller.secrets import access, quotas, sealing
from nova0.controller.secrets.tables import SecretRow

MAX_PAYLOAD_BYTES = 256 * 1024
MAX_METADATA = 64


class Payload(NamedTuple):
    data: bytes
    content_type: str


@service_call("key-manager POST /secrets", needs="member", resource="secret")
def create(caller: Caller, payload: Payload | None, expires_at: float | None = None, **columns: Any) -> str:
    """Store a secret and return its ID. Without a payload, `set_payload` completes it."""
    id, project_id = new_id(), caller.project_id
    if expires_at is not None and expires_at <= now():
        raise BadRequest("expiration must be in the future.")
    columns |= _payload_columns(caller, id, payload) if payload else {}

    def transaction() -> None:
        quotas.admit(project_id, secrets=1, size=columns.get("size", 0))
        SecretRow.create(
            id=id, project_id=project_id, creator_id=caller.context.user_id, expires_at=expires_at, **columns
        )

    caller.store.write(transaction)
    return id


@service_call("key-manager PUT /secrets/{id}", needs="member", resource="secret")
def set_payload(caller: Caller, id: str, payload: Payload) -> None:
    columns = _payload_columns(caller, id, payload)

    def transaction() -> None:
        row = access.find(caller.context, SecretRow, id, "change")
        if row.sealed:
            raise Conflict(f"Secret {id} already has a payload, which cannot be changed. Store a new secret.")
        quotas.admit(row.project_id, size=columns["size"])
        SecretRow.change({"id": id}, updated_at=now(), **columns)

    caller.store.write(transaction)


@service_call("key-manager GET /secrets/{id}/payload", needs="member", resource="secret")
def payload_of(caller: Caller, id: str) -> Payload:
    row = caller.store.read(lambda: access.find(caller.context, SecretRow, id, "use"))
    if not row.sealed:
        raise NotFound(f"Secret {id} has no payload.")
    return Payload(sealing.unseal(caller.services.state_dir, row.sealed, row.id), row.content_type)


@service_call("key-manager PUT /secrets/{id}/metadata", needs="member", resource="secret")
@transactional
def edit_metadata(caller: Caller, id: str, edit: Callable[[dict[str, str]], dict[str, str]]) -> None:
    """Replace the metadata with the result of `edit`, which receives the current metadata."""
    metadata = edit(access.find(caller.context, SecretRow, id, "change").metadata)
    if len(metadata) > MAX_METADATA:
        raise BadRequest(f"A secret can have at most {MAX_METADATA} metadata items.")
    SecretRow.change({"id": id}, metadata=metadata, updated_at=now())


@service_call("key-manager DELETE /secrets/{id}", needs="member", resource="secret")
@transactional
def delete(caller: Caller, id: str) -> None:
    access.find(caller.context, SecretRow, id, "delete").delete_instance()


def sweep(store: Store, state_dir: Path) -> None:
    """Delete the secrets that have expired."""
    store.write(lambda: SecretRow.delete().where(SecretRow.expires_at <= now()).execute())


def _payload_columns(caller: Caller, id: str, payload: Payload) -> dict[str, Any]:
    if not payload.data:
        raise BadRequest("The payload must not be empty.")
    if len(payload.data) > MAX_PAYLOAD_BYTES:
        raise ApiError(413, f"A payload can have at most {MAX_PAYLOAD_BYTES} bytes.")
    sealed = sealing.seal(caller.services, payload.data, id)
    return {"sealed": sealed, "size": len(payload.data), "content_type": payload.content_type}
