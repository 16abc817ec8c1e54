"""The tracked connections that follow a guest in a live migration."""

from __future__ import annotations

from typing import Annotated, Literal

import msgspec

from nova0.objects.fields import Address, RuleNumber

MAX_CONNECTIONS = 16_384  # This is the limit for one port.
MAX_TIMEOUT_S = 5 * 86_400  # This is the kernel's default for an established TCP connection.


class TrackedConnection(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """An established connection. `source` is the end that opened it."""

    protocol: Literal["tcp", "udp"]
    source: Address
    destination: Address
    source_port: RuleNumber
    destination_port: RuleNumber
    timeout_s: Annotated[int, msgspec.Meta(ge=0, le=MAX_TIMEOUT_S)]


TrackedConnections = Annotated[list[TrackedConnection], msgspec.Meta(max_length=MAX_CONNECTIONS)]
