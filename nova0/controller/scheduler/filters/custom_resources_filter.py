"""Enough of each custom resource class the flavor asks for (`resources:CUSTOM_GPU=1`)."""

from __future__ import annotations

from nova0.controller.scheduler.filter import Filter
from nova0.controller.scheduler.hosts.host_view import HostView
from nova0.controller.scheduler.request import Request


class CustomResourcesFilter(Filter):
    def host_passes(self, host: HostView, request: Request) -> bool:
        return all(_gives(host, name, number) for name, number in request.takes.resources.items())

    def lack(self, host: HostView, request: Request) -> tuple[float, str]:
        short = {name: number for name, number in request.takes.resources.items() if not _gives(host, name, number)}
        lacking = ", ".join(
            host.misfit(name, number) or f"wanted {number} {name}, {host.host} has {host.free(name)}"
            for name, number in short.items()
        )
        return -len(short), lacking

    def applies(self, request: Request) -> bool:
        return bool(request.takes.resources)


def _gives(host: HostView, name: str, number: int) -> bool:
    return host.free(name) >= number and not (host.units and host.misfit(name, number))
