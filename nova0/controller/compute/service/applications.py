"""Shows and changes the settings of an OCI container, and compares its image with the registry."""

from __future__ import annotations

from typing import NamedTuple

import msgspec

from nova0.controller.caller import Caller, service_call, transactional
from nova0.controller.compute import applications
from nova0.controller.compute.operations.change_settings import CHANGE, ChangeSettings
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.errors import BadRequest
from nova0.controller.image.service import distributions
from nova0.controller.servers import server_actions
from nova0.objects import oci
from nova0.system import redaction, user_data


class Application(NamedTuple):
    env: dict[str, str | None]  # A hidden value is None.
    command: list[str]
    is_command_hidden: bool  # Some arguments are masked.
    restart: str
    source: str | None
    digest: str | None
    unmounted_volumes: list[str]


class Version(NamedTuple):
    """Describes the image that a reference names in its registry."""

    source: str
    digest: str
    is_current: bool | None  # It is None if the server's image has no recorded digest.
    image_id: str | None  # The project can use this image without a pull.


@service_call("compute GET /servers/{id}/application", needs="reader", resource="server")
def get(caller: Caller, server_id: str) -> Application:
    """Return the settings without the values that look secret.

    That test can miss a secret. A reader, who cannot run programs in the container, therefore gets no value at all.
    """
    found, is_member = _read(caller, server_id), "member" in caller.context.roles
    env = {
        name: value if is_member and not redaction.is_secret(name, value or "") else None
        for name, value in found.env.items()
    }
    command = redaction.masked_command(found.command) if is_member else [redaction.MASK] * bool(found.command)
    return found._replace(env=env, command=command, is_command_hidden=command != found.command)


@service_call("compute GET /servers/{id}/application/secrets", needs="member", resource="server")
def get_with_secrets(caller: Caller, server_id: str) -> Application:
    return _read(caller, server_id)


@service_call("compute PATCH /servers/{id}/application", needs="member", resource="server")
@transactional
def change(
    caller: Caller,
    server_id: str,
    *,
    env: dict[str, str | None] | None = None,
    command: list[str] | None = None,
    restart: str | None = None,
) -> bool:
    """Begin to change the given settings, where None removes a variable. Return False if nothing would change."""
    old = oci.settings_of(applications.get(server_id, caller.context).user_data)
    wanted = {
        "env": {name: value for name, value in (old.env | (env or {})).items() if value is not None},
        "command": old.command if command is None else command,
        "restart": restart or old.restart,
    }
    try:
        new = msgspec.convert(wanted, oci.Settings)
    except msgspec.ValidationError as error:
        raise BadRequest(f"Invalid settings: {error}.") from None
    if new == old:
        return False
    if len(msgspec.json.encode(new)) > user_data.MAX_BYTES:
        raise BadRequest(f"env: the variables and the command can have at most {user_data.MAX_BYTES} bytes as JSON.")
    server_actions.begin_task(ChangeSettings.kind, CHANGE, server_id, caller.context, oci.user_data_of(new))
    return True


@service_call("compute POST /servers/{id}/application/check", needs="member", resource="server")
def check(caller: Caller, server_id: str, *, reference: str = "", username: str = "", password: str = "") -> Version:
    """Request the digest of the server's image tag, or of another reference. No layer is downloaded."""
    row = caller.store.read(lambda: applications.get(server_id, caller.context, in_cell=True))
    parsed, properties = applications.reference_of(row, reference), row.spec.image_properties
    digest = distributions.digest(caller, parsed, username, password)
    pulled = caller.store.read(lambda: applications.pulled_images(row.project_id, parsed.url))
    image_id = next((one.id for one in pulled if one.properties.get(oci.DIGEST_PROPERTY) == digest), None)
    is_current = oci.is_same_version(properties, {oci.SOURCE_PROPERTY: parsed.url, oci.DIGEST_PROPERTY: digest})
    return Version(parsed.url, digest, is_current if oci.DIGEST_PROPERTY in properties else None, image_id)


def _read(caller: Caller, server_id: str) -> Application:
    def read() -> tuple[InstanceRow, list[str]]:
        row = applications.get(server_id, caller.context, in_cell=True)
        return row, applications.unmounted_volumes(row)

    row, unmounted = caller.store.read(read)
    settings, properties = oci.settings_of(row.user_data), row.spec.image_properties
    source, digest = properties.get(oci.SOURCE_PROPERTY), properties.get(oci.DIGEST_PROPERTY)
    return Application(dict(settings.env), settings.command, False, settings.restart, source, digest, unmounted)
