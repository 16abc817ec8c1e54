"""Gives a host feature access to the ports that it uses instead of a guest."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple

from nova0.objects.network.topology import NetworkView, Port, without_rules


class Interface(NamedTuple):
    """A port, with the subnets of its network and whether that is a provider network."""

    port: Port
    subnets: tuple[str, ...]
    is_physical: bool


@dataclass(frozen=True, kw_only=True)
class HostNetworks:
    """The parts of the network driver that features use. `lock` is held while devices are changed."""

    host: str
    cluster_id: str
    directory: Path
    views: Mapping[str, NetworkView]
    lock: AbstractContextManager[object]
    plug: Callable[[Port], None]
    announce: Callable[[NetworkView, str], None]
    host_addresses: Callable[[], frozenset[str]]

    def interfaces(self, port_ids: Sequence[str]) -> list[Interface]:
        """Return the ports that this host has among these, in the same order."""
        found = {}
        for view in self.views.values():
            for port in view.ports:
                if port.id in port_ids:
                    subnets = (*(one.cidr for one in view.subnets), *(one.cidr for one in view.subnets6))
                    found[port.id] = Interface(without_rules(port), subnets, view.segment is not None)
        return [found[port_id] for port_id in port_ids if port_id in found]
