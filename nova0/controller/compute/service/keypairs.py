"""Manages key pairs, which belong to users and not to projects."""

from __future__ import annotations

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.compute import key_formats, keypairs
from nova0.controller.db.compute_tables import KeypairRow
from nova0.controller.errors import Forbidden
from nova0.controller.quota import check
from nova0.system.threads import offload_for


@service_call("compute GET /os-keypairs/{id}", needs="any", resource="keypair")
def get(caller: Caller, name: str, user_id: str | None = None) -> KeypairRow:
    return caller.store.read(lambda: keypairs.get(owner(caller, user_id), name))


@service_call("compute POST /os-keypairs", needs="any", resource="keypair")
def create(
    caller: Caller, name: str, public_key: str | None = None, *, kind: str = "ssh", user_id: str | None = None
) -> tuple[KeypairRow, str | None]:
    """Import `public_key`, or generate a key pair. Return the row and the generated private key, if any."""
    user, private = owner(caller, user_id), None
    if public_key is None:
        private, public, fingerprint = offload_for(caller.context.project_id, keypairs.generate, kind)
    else:
        public = key_formats.to_openssh(public_key) if kind == "ssh" else public_key
        fingerprint = keypairs.read_public(public, kind)

    def save() -> KeypairRow:
        check.key_pairs(user, caller.context.project_id)
        return keypairs.create(user, name, kind, public, fingerprint)

    return caller.store.write(save), private


@service_call("compute DELETE /os-keypairs/{id}", needs="any", resource="keypair")
@transactional
def delete(caller: Caller, name: str, user_id: str | None = None) -> None:
    keypairs.get(owner(caller, user_id), name).delete_instance()


def owner(caller: Caller, named: str | None) -> str:
    """Return the user whose key pairs are meant. Only an admin may name another user."""
    own = caller.context.user_id
    if named and named != own and not caller.context.is_admin:
        raise Forbidden("Policy doesn't allow os_compute_api:os-keypairs to be performed for another user.")
    return named or own
