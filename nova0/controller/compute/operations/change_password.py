"""Change the administrator's password in a running guest, by its agent. A server with an RSA key keeps it encrypted for
that key, as `os-server-password`."""

from __future__ import annotations

import base64
from contextlib import suppress
from typing import Any

from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives.asymmetric import padding, rsa
from cryptography.hazmat.primitives.serialization import load_ssh_public_key

from nova0.controller.conductor.kinds import ServerAction, Task, on_a_host
from nova0.controller.conductor.operation import Commit, Done, ServerOperation, finish_action, set_instance
from nova0.controller.conductor.state import State
from nova0.controller.context import RequestContext
from nova0.controller.db.compute_tables import InstanceRow
from nova0.objects.states import TaskState, VmState


class PasswordState(State, kw_only=True):
    secret: str  # The new password.


class ChangePassword(ServerOperation[PasswordState]):
    kind = "change_password"
    shown_as = "changePassword"
    steps = ("set_admin_password",)
    actions = (
        ServerAction(
            name="changePassword",
            task=Task(name="changePassword", allowed=on_a_host(VmState.ACTIVE), state=TaskState.UPDATING_PASSWORD),
        ),
    )

    @classmethod
    def accept(cls, row: InstanceRow, context: RequestContext, body: str) -> dict[str, Any]:
        return {"secret": body}

    def set_admin_password(self) -> Done:
        row, host = self.placed()
        self.compute(host).set_admin_password(self.uuid, row.generation, self.state.secret)
        encrypted = _encrypted(self.state.secret, row.spec.keypair.public_key) if row.spec.keypair else None

        def commit() -> None:
            set_instance(self.uuid, task_state=None, encrypted_password=encrypted)
            finish_action(self)

        return Done(commit=commit)

    def gave_up(self, error: Exception) -> Commit:
        return lambda: set_instance(self.uuid, task_state=None)


def _encrypted(password: str, public_key: str) -> str | None:
    """With the padding that `nova get-password` expects. None for a key that can't encrypt it."""
    with suppress(ValueError, UnsupportedAlgorithm):
        key = load_ssh_public_key(public_key.encode())
        if isinstance(key, rsa.RSAPublicKey):
            return base64.b64encode(key.encrypt(password.encode(), padding.PKCS1v15())).decode()
    return None
