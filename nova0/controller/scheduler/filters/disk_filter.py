"""Disk within the host's ratio."""

from __future__ import annotations

from math import floor
from typing import TYPE_CHECKING, Any

from nova0.controller.scheduler.filter import Filter
from nova0.controller.scheduler.hosts.host_view import HostView
from nova0.controller.scheduler.request import Request

if TYPE_CHECKING:
    from nova0.controller.scheduler.hosts.host_columns import HostColumns


class DiskFilter(Filter):
    def host_passes(self, host: HostView, request: Request) -> bool:
        wanted = request.takes.disk_gb
        return host.free_disk_gb >= wanted and not (host.units and host.misfit("DISK_GB", wanted))

    def lack(self, host: HostView, request: Request) -> tuple[float, str]:
        free, wanted = host.free_disk_gb, request.takes.disk_gb
        return free, host.misfit("DISK_GB", wanted) or f"wanted {wanted} GB of disk, {host.host} has {floor(free)}"

    def mask(self, hosts: HostColumns, request: Request) -> Any:
        return hosts.fitting(hosts.free_disk_gb >= request.takes.disk_gb, "DISK_GB", request.takes.disk_gb)
