"""What `nova0 doctor` finds on a host."""

from __future__ import annotations

from typing import Any

import msgspec

from nova0.controller.api.request import Request
from nova0.controller.api.resource import route
from nova0.controller.compute.console import HostDoesNotAnswer
from nova0.controller.db.compute_tables import HostRow
from nova0.controller.errors import NotFound
from nova0.mesh.errors import MeshError
from nova0.objects.diagnostics import Check

_EPHEMERAL = Check(
    name="machine", state="skipped", text="an ephemeral cloud simulates its host, and needs nothing of this machine"
)


@route("GET", "/hosts/<host>/doctor", needs="admin", also=(503,))
def show(request: Request, host: str) -> dict[str, Any]:
    """Looked at now, which takes seconds. Nothing is changed."""
    services = request.services
    if request.store.read(lambda: HostRow.one("host", host)) is None:
        raise NotFound(f"There is no host {host!s:.64}: `nova0 status` names them.")
    remedy = "on that machine, `nova0 doctor` says what is wrong and `nova0 up` starts it"
    if not services.hosts.is_alive(host):
        raise HostDoesNotAnswer(f"{host} is down: {remedy}.")
    try:
        checks = [_EPHEMERAL] if "testing" in services.extras else services.guests.doctor(host)
    except MeshError as error:
        raise HostDoesNotAnswer(f"{host} does not answer ({error.message}): {remedy}.") from None
    return {"checks": msgspec.to_builtins(checks)}
