"""Hint different_host: on no host of those servers."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from nova0.controller.scheduler.filter import Filter
from nova0.controller.scheduler.hosts.host_view import HostView, with_moves
from nova0.controller.scheduler.request import Request
from nova0.controller.scheduler.values.hints import as_list

if TYPE_CHECKING:
    from nova0.controller.scheduler.hosts.host_columns import HostColumns


class DifferentHostFilter(Filter):
    def host_passes(self, host: HostView, request: Request) -> bool:
        return host.servers.keys().isdisjoint(with_moves(as_list(request.hints.get("different_host"))))

    def applies(self, request: Request) -> bool:
        return bool(as_list(request.hints.get("different_host")))

    def mask(self, hosts: HostColumns, request: Request) -> Any:
        return ~hosts.holding(with_moves(as_list(request.hints.get("different_host"))))
