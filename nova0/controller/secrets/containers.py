"""Creates, changes and deletes containers. Access to a container gives no access to its secrets."""

from __future__ import annotations

from collections.abc import Sequence

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.db.base_table import now
from nova0.controller.errors import BadRequest, Conflict, NotFound
from nova0.controller.secrets import access, quotas
from nova0.controller.secrets.tables import ContainerRow, SecretRow

MAX_ENTRIES = 100
TYPES = {  # These are the required and the optional names. A generic container accepts any names.
    "certificate": (("certificate",), ("private_key", "private_key_passphrase", "intermediates")),
    "rsa": (("public_key", "private_key"), ("private_key_passphrase",)),
}


@service_call("key-manager POST /containers", needs="member", resource="container")
@transactional
def create(caller: Caller, name: str | None, type: str, references: Sequence[tuple[str | None, str]]) -> str:
    """Store a container with pairs of a name and a secret's URL, and return its ID."""
    names = [name or "" for name, _ in references]
    if len(set(names)) < len(names):
        raise BadRequest("The secrets of a container must have different names.")
    if type in TYPES:
        required, optional = TYPES[type]
        if set(names) - set(optional) != set(required):
            raise BadRequest(
                f"A container of the type {type} needs {' and '.join(required)}, and may have {', '.join(optional)}."
            )
    quotas.admit(caller.project_id, containers=1)
    entries = [[name, _own_secret(caller, reference)] for name, reference in references]
    return ContainerRow.create(
        project_id=caller.project_id, creator_id=caller.context.user_id, name=name, type=type, entries=entries
    ).id


@service_call("key-manager POST /containers/{id}/secrets", needs="member", resource="container")
@transactional
def add_secret(caller: Caller, id: str, name: str | None, reference: str) -> None:
    entries, entry = _entries(caller, id), [name, _own_secret(caller, reference)]
    if entry in entries:
        raise Conflict(f"Container {id} already has this secret under this name.")
    if len(entries) >= MAX_ENTRIES:
        raise BadRequest(f"A container can have at most {MAX_ENTRIES} secrets.")
    ContainerRow.change({"id": id}, entries=[*entries, entry], updated_at=now())


@service_call("key-manager DELETE /containers/{id}/secrets", needs="member", resource="container")
@transactional
def remove_secret(caller: Caller, id: str, name: str | None, reference: str) -> None:
    entries, entry = _entries(caller, id), [name, access.parse_reference(reference)[1]]
    if entry not in entries:
        raise NotFound(f"Container {id} does not have this secret under this name.")
    ContainerRow.change({"id": id}, entries=[one for one in entries if one != entry], updated_at=now())


@service_call("key-manager DELETE /containers/{id}", needs="member", resource="container")
@transactional
def delete(caller: Caller, id: str) -> None:
    access.find(caller.context, ContainerRow, id, "delete").delete_instance()


def _entries(caller: Caller, id: str) -> list[list[str | None]]:
    row = access.find(caller.context, ContainerRow, id, "change")
    if row.type in TYPES:
        raise BadRequest("Only a generic container can be changed.")
    return row.entries


def _own_secret(caller: Caller, reference: str) -> str:
    row = access.find(caller.context, SecretRow, access.parse_reference(reference)[1], "show")
    if row.project_id != caller.project_id:
        raise NotFound(f"Secret {row.id} could not be found in this project.")
    return row.id
