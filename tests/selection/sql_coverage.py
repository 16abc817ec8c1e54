"""Reads and writes postgresql.txt, which lists the tests that the full tier repeats on PostgreSQL."""

import heapq

from tests.selection import HERE
from tests.selection.costs import IMPORT_S, seconds

FILE = HERE / "postgresql.txt"
HEADER = "# `scripts/test record` writes this file. README.md explains which tests it lists.\n"


def load() -> set[str]:
    return {line for line in FILE.read_text().splitlines() if not line.startswith("#")}


def text(tests: set[str]) -> str:
    return HEADER + "".join(f"{test}\n" for test in sorted(tests))


def cover(statements: dict[str, set[int]], cost_s: dict[str, float], required: set[str]) -> set[str]:
    """Return the required tests, and a cheap choice of others that send all remaining statements."""
    chosen, covered = set(required), set().union(*(statements[test] for test in required))
    queue = [(0.0, test) for test in sorted(statements.keys() - required)]
    while queue:  # The keys are lower bounds of the cost of one new statement, which can only rise.
        bound, test = heapq.heappop(queue)
        if new := statements[test] - covered:
            if (each_s := (cost_s[test] + IMPORT_S) / len(new)) > bound:
                heapq.heappush(queue, (each_s, test))
            else:
                chosen.add(test)
                covered |= new
    return chosen


def updated(listed: set[str], records, candidates: set[str], always: set[str]) -> set[str]:
    """Return the list with the recorded tests chosen again. The tests in `always` run without being listed."""
    statements, cost_s, required = {}, {}, set()
    for record in (one for one in records if one["store"] == "sqlite"):
        for test in record["statements"].keys() & candidates:
            level, *times = record["tests"].get(test, ("full", 0, 0))
            statements[test], cost_s[test] = set(record["statements"][test]), seconds(*times, level)
            required |= {test} if test in always or test in record["required"] else set()
    return ((listed - statements.keys()) | cover(statements, cost_s, required)) & (candidates - always)
