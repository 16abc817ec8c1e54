"""vCPUs within the host's ratio."""

from __future__ import annotations

from math import floor
from typing import TYPE_CHECKING, Any

from nova0.controller.scheduler.filter import Filter
from nova0.controller.scheduler.hosts.host_view import HostView
from nova0.controller.scheduler.request import Request

if TYPE_CHECKING:
    from nova0.controller.scheduler.hosts.host_columns import HostColumns


class CoreFilter(Filter):
    def host_passes(self, host: HostView, request: Request) -> bool:
        wanted = request.takes.vcpus
        return host.free_vcpus >= wanted and not (host.units and host.misfit("VCPU", wanted))

    def lack(self, host: HostView, request: Request) -> tuple[float, str]:
        free, wanted = host.free_vcpus, request.takes.vcpus
        return free, host.misfit("VCPU", wanted) or f"wanted {wanted} vCPUs, {host.host} has {floor(free)}"

    def mask(self, hosts: HostColumns, request: Request) -> Any:
        return hosts.fitting(hosts.free_vcpus >= request.takes.vcpus, "VCPU", request.takes.vcpus)
