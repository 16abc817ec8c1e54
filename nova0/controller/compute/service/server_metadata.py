"""Changes a server's metadata and sends it to the server's host."""

from __future__ import annotations

from collections.abc import Callable

from nova0.controller.caller import Caller, service_call
from nova0.controller.errors import NotFound
from nova0.controller.quota import check
from nova0.controller.servers import instances, server_actions


@service_call("compute POST /servers/{id}/metadata", needs="member", resource="server")
def merge(caller: Caller, server_id: str, items: dict[str, str]) -> dict[str, str]:
    return _write(caller, server_id, lambda current: current | items)


@service_call("compute PUT /servers/{id}/metadata", needs="member", resource="server")
def replace(caller: Caller, server_id: str, items: dict[str, str]) -> dict[str, str]:
    return _write(caller, server_id, lambda _: items)


@service_call("compute DELETE /servers/{id}/metadata/{id}", needs="member", resource="server")
def delete(caller: Caller, server_id: str, key: str) -> None:
    def without(current: dict[str, str]) -> dict[str, str]:
        if key not in current:
            raise NotFound("Metadata item was not found")
        return {name: value for name, value in current.items() if name != key}

    _write(caller, server_id, without)


def _write(caller: Caller, server_id: str, change: Callable[[dict[str, str]], dict[str, str]]) -> dict[str, str]:
    def closure() -> dict[str, str]:
        row = instances.get(server_id, caller.context)
        metadata = change(dict(row.metadata))
        if len(metadata) > len(row.metadata):
            check.metadata_items(row.project_id, len(metadata))
        server_actions.set_metadata(server_id, caller.context, metadata)
        return metadata

    metadata = caller.store.write(closure)
    caller.services.guests.update_metadata(server_id)
    return metadata
