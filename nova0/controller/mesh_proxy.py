"""The API's way onto the mesh: what an administrator's program asks of agents by HTTP.

It asks as `member` and `operator`, delegated by this controller, and never as the controller itself: what only a
controller may ask (boot, delete, claims) stays with the conductor.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import msgspec

from nova0.mesh.errors import Busy
from nova0.mesh.membership import joining
from nova0.mesh.node import Node
from nova0.objects.redundancy import Problem, Redundancy
from nova0.system.threads import offload

DELEGATED_ROLES = ("member", "operator")
MOST_AT_ONCE = 64  # calls of HTTP clients without an answer
LOOK_S = 5.0  # for each that is asked for its methods


class MeshProxy:
    """See services.Mesh for what is promised."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._at_work = 0
        self.redundancy: Callable[[], Redundancy] = Redundancy
        self.store_problem: Callable[[], str] = str
        self.api_problem: Callable[[], Problem | None] = lambda: None
        self.task_problems = node.tasks.problems_by_key

    def call(
        self,
        agent: str,
        method: str,
        arguments: dict[str, Any],
        *,
        timeout_s: float,
        request_id: str | None,
        context: dict[str, Any],
    ) -> Any:
        if self._at_work >= MOST_AT_ONCE:
            raise Busy(f"{self._node.node}: {MOST_AT_ONCE} HTTP calls are already in progress; retry later")
        self._at_work += 1
        try:
            return self._node.delegated_calls.call(
                agent,
                method,
                arguments,
                timeout_s=timeout_s,
                request_id=request_id,
                context=context,
                delegated_roles=DELEGATED_ROLES,
            )
        finally:
            self._at_work -= 1

    def join_token(self, lifetime_s: float) -> str:
        settings = replace(self._node.settings, door_port=self._node.door_port)
        return offload(lambda: joining.mint_token(settings, lifetime_s=lifetime_s))

    def members(self) -> list[dict[str, Any]]:
        return msgspec.to_builtins(self._node.members())

    def links(self) -> list[dict[str, Any]]:
        return self._node.delegated_calls.everyone("links", LOOK_S)

    def surfaces(self, agent: str | None) -> list[dict[str, Any]]:
        if agent:
            return self._node.delegated_calls.describe(agent)
        rows: dict[tuple[str, str], dict[str, Any]] = {}
        for answer in self._node.delegated_calls.everyone("describe", LOOK_S):
            for row in answer["answer"] or []:
                rows.setdefault((row["agent"], row["method"]), row)
        return [rows[key] for key in sorted(rows)]

    def metrics(self, agent: str | None) -> list[dict[str, Any]]:
        return self._node.delegated_calls.metrics(agent, LOOK_S)
