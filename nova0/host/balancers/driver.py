"""The interface through which a host runs load balancers, and its implementation for simulated networks."""

from __future__ import annotations

from abc import ABC, abstractmethod

from nova0.objects.network.balancers import BalancerState, BalancerView, Statistics


class BalancerError(Exception):
    """A failure whose message is shown to the project."""


class Balancer(ABC):
    """One load balancer on this host. One greenlet at a time calls its methods."""

    view: BalancerView | None = None  # The caller sets this to the desired state, and then calls `reconcile`.
    poll_interval_s: float | None = None  # `reconcile` is also called at this interval.

    @abstractmethod
    def reconcile(self) -> BalancerState | None:
        """Apply or repair the view and return the state, which includes any failure. Return None without a view."""

    def needs_networks(self, view: BalancerView) -> bool:
        """Return whether a new view may use a port or an address that the host's networks do not have yet."""
        return False

    def network_ids(self) -> set[str]:
        """Return the networks that the load balancer is connected to."""
        return set()

    def remove(self) -> None:
        """Stop the load balancer and delete its files."""
        self.view = None

    def close(self) -> None:
        """Release the resources of this process and leave the load balancer running."""
        return


class SimulatedBalancer(Balancer):
    """A load balancer that carries no traffic, and whose monitored members are all healthy."""

    def reconcile(self) -> BalancerState | None:
        if self.view is None:
            return None
        return BalancerState(
            id=self.view.id,
            revision=self.view.revision,
            healthy={member.id: True for pool in self.view.pools if pool.monitor for member in pool.members},
            statistics={listener.id: Statistics() for listener in self.view.listeners},
        )
