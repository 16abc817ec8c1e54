"""Ports of hosts that lead to ports of servers."""

from __future__ import annotations

import msgspec

from nova0.objects.fields import (
    HostName,
    PathPart,
    PortNumber,
    Uuid,
)


class ExposedPort(msgspec.Struct, frozen=True, kw_only=True, gc=False):
    """A TCP port of `host` that leads to one of a server's. `server_host`: where that is now; None: nowhere."""

    id: Uuid
    project_id: PathPart
    host: HostName
    host_port: PortNumber
    server_id: Uuid
    server_host: HostName | None
    port: PortNumber


class ExposedPorts(msgspec.Struct, frozen=True, kw_only=True):
    """A page of them, by id. `after`: what to ask the next page with; None at the end."""

    ports: tuple[ExposedPort, ...]
    after: Uuid | None = None
