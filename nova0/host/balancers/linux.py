"""One load balancer on a Linux host: applies its view, and keeps the last working one after a failure."""

from __future__ import annotations

import logging
import time
from ipaddress import ip_address, ip_interface

import msgspec

from nova0.host.balancers.data_path import DataPath
from nova0.host.balancers.driver import Balancer, BalancerError
from nova0.host.features import slots
from nova0.host.network.host_networks import HostNetworks
from nova0.objects.errors import NetworkError
from nova0.objects.network.balancers import BalancerState, BalancerView

LOG = logging.getLogger(__name__)
MAX_RETRY_S = 60.0
HOST_FAILURE = "The host cannot set up this load balancer. An administrator can find the reason in the log of the host."


class LinuxBalancer(Balancer):
    """Decides which view runs, and turns failures into reports."""

    poll_interval_s = 1.0

    def __init__(self, balancer_id: str, networks: HostNetworks, slot: slots.Slot | None) -> None:
        self._id, self._networks, self._slot = balancer_id, networks, slot
        self._path: DataPath | None = None
        self._error, self._logged = "", ""
        self._attempted: object = None
        self._retry_at, self._retry_s = 0.0, 1.0
        if slot is not None:
            try:
                self._path = DataPath(balancer_id, networks, slot)
                self.view = self._path.view
            except (NetworkError, OSError) as error:
                self._explain(error)

    def needs_networks(self, view: BalancerView) -> bool:
        ports = [one.port for one in self._networks.interfaces(view.port_ids)]
        subnets = [ip_interface(f"{one.ip}/{one.prefix_length}").network for port in ports for one in port.addresses]
        added = map(ip_address, _member_addresses(view) - _member_addresses(self.view))
        return not self._has_ports(view) or not all(any(one in subnet for subnet in subnets) for one in added)

    def network_ids(self) -> set[str]:
        views = filter(None, (self.view, self._path.view if self._path else None))
        return {one.port.network_id for view in views for one in self._networks.interfaces(view.port_ids)}

    def reconcile(self) -> BalancerState | None:
        if (view := self.view) is None:
            return None
        if self._path is None or self._path.view is not view:
            self._attempt(view)
        state = BalancerState(id=self._id, revision=view.revision)
        error = self._error
        if self._path is not None and self._path.view is not None:
            try:
                self._path.maintain()
            except (BalancerError, NetworkError, OSError) as failure:
                error = error or self._explain(failure)
            state = self._path.state()
        return msgspec.structs.replace(state, revision=view.revision, error=error) if error else state

    def remove(self) -> None:
        if self._path is not None:
            self._path.disconnect()
        self.close()
        if self._slot is not None:
            self._slot.release()
        self._slot = self.view = None

    def close(self) -> None:
        if self._path is not None:
            self._path.close()
            self._path = None

    def _attempt(self, view: BalancerView) -> None:
        """Apply a new view. One that has failed is tried again at growing intervals, or when its ports arrive."""
        has_ports = self._has_ports(view)
        if self._attempted != (view, has_ports):
            self._attempted, self._retry_at, self._retry_s = (view, has_ports), 0.0, 1.0
        if time.monotonic() < self._retry_at:
            return
        try:
            if not has_ports:
                raise NetworkError("one of its ports or addresses is not set up on this host")
            self._slot = self._slot or slots.reserve(self._networks.directory, self._id)
            self._path = self._path or DataPath(self._id, self._networks, self._slot)
            self._path.apply(view)
            self._error = self._logged = ""
        except (BalancerError, NetworkError, OSError, ValueError) as error:
            self._error = self._explain(error)
            self._retry_at, self._retry_s = time.monotonic() + self._retry_s, min(2 * self._retry_s, MAX_RETRY_S)

    def _has_ports(self, view: BalancerView) -> bool:
        """Return whether all ports and VIPs are here. A standby host has the ports while they are active elsewhere."""
        ports = [one.port for one in self._networks.interfaces(view.port_ids)]
        views, host = self._networks.views, self._networks.host
        elsewhere = (
            one.host != host for port in ports for one in views[port.network_id].neighbours if one.mac == port.mac
        )
        return len(ports) == len(view.port_ids) and all(map(ports[0].has, view.vips)) and not any(elsewhere)

    def _explain(self, error: Exception) -> str:
        """Log a failure once, and return the text for the project."""
        if self._logged != str(error):
            self._logged = str(error)
            LOG.error("%s: load balancer %s: %s %s", self._networks.host, self._id, error, error.__cause__ or "")
        return str(error) if isinstance(error, BalancerError) else HOST_FAILURE


def _member_addresses(view: BalancerView | None) -> set[str]:
    return {member.address for pool in view.pools for member in pool.members} if view else set()
