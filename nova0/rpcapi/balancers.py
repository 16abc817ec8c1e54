"""The calls between the load balancer service and the hosts."""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta

from nova0.mesh.surface import CONTROLLER, HOST, NORMAL, Surface, call, cast
from nova0.objects.fields import Generation, HostName, Uuid
from nova0.objects.network.balancers import MAX_BALANCERS, BalancerState, BalancerView


class BalancerControllerAPI(Surface):
    topic = "conductor"
    served_by = CONTROLLER

    @call(timeout=NORMAL, allow=HOST, repeatable=True)
    def balancer_revisions(self) -> Annotated[dict[Uuid, Generation], Meta(max_length=MAX_BALANCERS)]:  # type: ignore[empty-body]
        """Return the revision of each load balancer that the calling host must run."""

    @call(timeout=NORMAL, allow=HOST, repeatable=True)
    def balancer(self, balancer_id: Uuid) -> BalancerView | None:
        """Return a load balancer, or None if it is not assigned to the calling host. Raises NetworkError if its
        certificates cannot be decrypted."""

    @call(timeout=NORMAL, allow=HOST, repeatable=True)
    def report_balancers(self, states: Annotated[list[BalancerState], Meta(max_length=MAX_BALANCERS)]) -> None:
        """Record the states of some of the calling host's load balancers. Those of other hosts are ignored."""


class BalancerHostAPI(Surface):
    topic = "network"
    served_by = HOST

    @cast(allow=CONTROLLER)
    def balancers_changed(self, host: HostName) -> None:
        """Notify `host` to call `conductor.balancer_revisions` again."""
