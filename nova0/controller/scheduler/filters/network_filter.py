"""Hosts that can carry the server's networks: they are on its physical networks, and their kernel lacks nothing."""

from __future__ import annotations

from collections.abc import Hashable

from nova0.controller.scheduler.filter import Filter
from nova0.controller.scheduler.hosts.host_view import HostView
from nova0.controller.scheduler.request import Request


class NetworkFilter(Filter):
    def applies(self, request: Request) -> bool:
        return any(request.needs)

    def key(self, request: Request) -> Hashable:
        return request.needs

    def host_passes(self, host: HostView, request: Request) -> bool:
        return not request.needs.refusal(host.state)

    def lack(self, host: HostView, request: Request) -> tuple[float, str]:
        """Nearest is one that has the physical networks."""
        has = host.state.carries.physical_networks
        return sum(name in has for name, _ in request.needs.physical_networks), request.needs.refusal(host.state)
