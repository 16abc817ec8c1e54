"""How slow this machine is just now, so that budgets of processor time hold on slower and on busier ones, too."""

from __future__ import annotations

import json
import statistics
import time

ON_THE_MEASURED_S = 0.35e-3  # `_work` on the EPYC machine of docs/reference/performance.md, about
HOLDS_S = 1.0
_BODY = [{"id": f"x{number}", "name": "n" * 20, "meta": {"a": number, "b": [1, 2, 3]}} for number in range(200)]
_known = (-HOLDS_S, 1.0)  # when it was measured, and what


def slowness() -> float:
    """So many times as long as there takes it to do the same here; at least 1."""
    global _known
    now = time.monotonic()
    if now - _known[0] > HOLDS_S:
        _known = (now, max(1.0, statistics.median(_work() for _ in range(7)) / ON_THE_MEASURED_S))
    return _known[1]


def _work() -> float:
    began = time.thread_time()
    by_id = {one["id"]: one for one in json.loads(json.dumps(_BODY))}
    sorted(by_id.values(), key=lambda one: one["meta"]["a"], reverse=True)
    return time.thread_time() - began
