"""The keys of the encrypted underlay. Inside a store closure.

A host's key is a part of its report, which only its own certificate can make.
"""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress

import msgspec

from nova0.controller.db.compute_tables import HostRow
from nova0.controller.db.sql.pages import TRUE
from nova0.controller.hosts import host_records
from nova0.mesh.errors import BadArguments
from nova0.objects.host import HostState, UnderlayEnd, UnderlayPeer

# Of the wire's 1500 bytes WireGuard takes 60 (over IPv6 80), and fills up to a multiple of 16; VXLAN over IPv6 70.
MTU, MTU_OVER_IPV6 = 1370, 1338


def _ends(which: object = TRUE) -> dict[str, UnderlayEnd]:
    found = {}
    for host, value in host_records.reported("underlay", which).items():
        with suppress(msgspec.ValidationError):  # it has none
            found[host] = msgspec.convert(value, UnderlayEnd)
    return found


def peers(evicted: Collection[str]) -> list[UnderlayPeer]:
    """All hosts that encrypt, but these."""
    return [UnderlayPeer(host=host, end=end) for host, end in _ends().items() if host not in evicted]


def is_new(state: HostState) -> bool:
    """Before a report is kept: whether other hosts must hear of it. Raises BadArguments for the key of another host,
    whose traffic it would disturb."""
    if _ends(HostRow.host == state.host).get(state.host) == state.underlay:
        return False
    for host, end in _ends(HostRow.host != state.host).items() if state.underlay else ():
        if state.underlay and end.public_key == state.underlay.public_key:
            why = f"{state.host} has the same WireGuard key as {host}: remove underlay/key from its state directory"
            raise BadArguments(why, field="underlay")
    return True


def network_mtu() -> int | None:
    """For a new network, so that its frames cross whole; None where no host encrypts."""
    return min((MTU_OVER_IPV6 if ":" in end.address else MTU for end in _ends().values()), default=None)
