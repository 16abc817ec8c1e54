"""Memory within the host's ratio."""

from __future__ import annotations

from math import floor
from typing import TYPE_CHECKING, Any

from nova0.controller.scheduler.filter import Filter
from nova0.controller.scheduler.hosts.host_view import HostView
from nova0.controller.scheduler.request import Request

if TYPE_CHECKING:
    from nova0.controller.scheduler.hosts.host_columns import HostColumns


class RamFilter(Filter):
    def host_passes(self, host: HostView, request: Request) -> bool:
        wanted = request.takes.memory_mb
        return host.free_memory_mb >= wanted and not (host.units and host.misfit("MEMORY_MB", wanted))

    def lack(self, host: HostView, request: Request) -> tuple[float, str]:
        free, wanted = host.free_memory_mb, request.takes.memory_mb
        return free, host.misfit("MEMORY_MB", wanted) or f"wanted {wanted} MB of memory, {host.host} has {floor(free)}"

    def mask(self, hosts: HostColumns, request: Request) -> Any:
        return hosts.fitting(hosts.free_memory_mb >= request.takes.memory_mb, "MEMORY_MB", request.takes.memory_mb)
