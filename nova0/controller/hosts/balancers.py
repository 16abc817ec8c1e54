"""The hooks through which the conductor reaches the load balancer service, which is loaded only if it is in use."""

from __future__ import annotations

from pathlib import Path

from nova0.controller.hooks import Hook
from nova0.objects.network.balancers import BalancerState, BalancerView

# The first argument of each is a host's name. The path is the state directory.
REVISIONS: Hook[[str], dict[str, int]] = Hook("balancer_revisions")
VIEW: Hook[[str, str, Path], BalancerView | None] = Hook("balancer_view")
REPORT: Hook[[str, list[BalancerState]], None] = Hook("balancer_report")
