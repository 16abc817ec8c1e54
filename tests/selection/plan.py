"""Fills the budget of `.ci/run`: the core, new tests, the tests of changed files, and a slice of all others."""

import math
import zlib
from collections import Counter
from dataclasses import dataclass, field

from tests import tiers
from tests.selection import costs as cost_file
from tests.selection.core import Core
from tests.selection.costs import STORES, Costs, split

BUDGET_S = 640  # Installing and collecting take 5.5 of the 25 minutes, and a slow machine needs 1.8 times the costs.
SLICE_S = 60  # The tests of changed files leave this much for the rotation.
INDIRECT_DELAY = 8  # The tests of a changed helper, script or document wait this many times longer than others.
MAX_PART_S = 45  # A file that costs more is selected in parts, so that each part fits into a slice.


@dataclass(frozen=True)
class Case:
    """One test with its parameters, on one store."""

    store: str
    id: str
    cost_s: float
    is_new: bool
    in_core: bool

    @property
    def file(self):
        return split(self.id)[0]


def cases_of(marks: dict[str, set[str]], costs: Costs, core: Core) -> list[Case]:
    """Return the cases of the full tier, apart from the timing tests, which need an idle machine."""
    cases = []
    for store in STORES:
        # A test without a record on this store is estimated from its cost on SQLite.
        levels = {
            test: tiers.cost_level(its, store if costs.has(store, *split(test)) else "sqlite")
            for test, its in marks.items()
        }
        counts = Counter((*split(test), levels[test]) for test in marks)
        for test, its in marks.items():
            file, name = split(test)
            in_gate = tiers.is_selected(its, "gate", store)
            repeats = tiers.repeats_on(store, file) and tiers.adds_coverage(store, test, its)
            if not (tiers.is_selected(its, "full", store) and (in_gate or repeats)):
                continue
            cost = costs.test_s(store, file, name, levels[test])
            each = cost / counts[file, name, levels[test]] if cost else cost_file.NEW_TEST_S
            # A new test runs a second time on PostgreSQL only if it has that marker.
            is_new = not cost and (store == "sqlite" or in_gate)
            cases.append(Case(store, test, each, is_new, in_gate and core.contains(store, file, name)))
    return cases


def parts_of(cases: list[Case]) -> list[list[Case]]:
    """Group cases by store and file, and cut an expensive file into consecutive parts."""
    parts, total = [], 0
    for case in cases:
        same_file = parts and (parts[-1][0].store, parts[-1][0].file) == (case.store, case.file)
        if not same_file or total + case.cost_s > MAX_PART_S:
            parts.append([])
            total = 0
        parts[-1].append(case)
        total += case.cost_s
    return parts


@dataclass
class Plan:
    costs: Costs
    chosen: dict[Case, None] = field(default_factory=dict)
    total_s: float = 0
    lines: list[str] = field(default_factory=list)
    _files: set[tuple[str, str]] = field(default_factory=set)

    def add(self, cases, limit_s=math.inf) -> tuple[int, float] | None:
        """Select the cases and return how many were added and their cost, or None if they would exceed the limit."""
        cases = [case for case in cases if case not in self.chosen]
        files = {(case.store, case.file) for case in cases} - self._files
        cost = math.fsum([*(case.cost_s for case in cases), *(self.costs.setup_s(*one) for one in files)])
        if cases and self.total_s + cost > limit_s:
            return None
        self.chosen |= dict.fromkeys(cases)
        self._files |= files
        self.total_s += cost
        return len(cases), cost

    def add_and_explain(self, cases, reason, limit_s=math.inf) -> bool:
        if (added := self.add(cases, limit_s)) and added[0]:
            self.lines.append(f"{added[1]:7.1f} s {added[0]:5} tests  {reason}")
        return added is not None


def _name(part):
    return part[0].file + ("" if part[0].store == "sqlite" else " on PostgreSQL")


def _add_affected(plan, others, changes, limit_s):
    """Take the best tests of every change before the weaker ones, and prefer recent changes."""
    by_file = {}
    for case in others:
        by_file.setdefault(case.file, []).append(case)
    queue = []
    for path, (age, tests) in changes.items():
        rank = 1
        weight = (age + 1) * (1 if path.startswith(("nova0/", "agents/")) or tests == [path] else INDIRECT_DELAY)
        for test in tests:
            cases = by_file.get(split(test)[0], [])
            if "::" in test:
                cases = [case for case in cases if test in (case.id, case.id.partition("[")[0])]
            for store, delay in (("sqlite", 1), ("postgresql", 4)):
                for number, part in enumerate(parts_of([case for case in cases if case.store == store]), 1):
                    queue.append((weight * rank * number * delay, age, path, len(queue), part))
            rank += "::" not in test and bool(cases)
    left_out = set()
    for _, _, path, _, part in sorted(queue):
        if not plan.add_and_explain(part, f"{_name(part)} covers {path}", limit_s):
            left_out.add(part[0].file)
    if left_out:
        plan.lines.append(f"Tests of {len(left_out)} more files cover the changes. `scripts/test affected` runs them.")


def _add_slice(plan, others, number, limit_s):
    """Continue from the start of a slice until the budget is used. The hash mixes the directories in each slice."""
    ring = sorted(parts_of(others), key=lambda part: zlib.crc32(_name(part).encode()))
    starts, total = [], SLICE_S
    for index, part in enumerate(ring):
        cost = sum(case.cost_s for case in part) + plan.costs.setup_s(part[0].store, part[0].file)
        if total + cost > SLICE_S:
            starts.append(index)
            total = 0
        total += cost
    if not starts:
        return
    number %= len(starts)
    start, end = [*starts, len(ring)][number : number + 2]
    for offset, part in enumerate(ring[start:] + ring[:start]):
        # The slice itself always runs, so that new tests cannot keep a part from ever running.
        reason = f"{_name(part)} {'is in' if offset < end - start else 'follows'} slice {number} of {len(starts)}"
        if not plan.add_and_explain(part, reason, math.inf if offset < end - start else limit_s):
            break


def build(cases: list[Case], costs: Costs, changes, rotation: int | None, budget_s=BUDGET_S) -> Plan:
    """Select the tests of a run.

    `changes` maps each changed path to the age of the change and the tests that cover the path. Without a rotation,
    the plan has no budget, and contains only the new tests and those that cover the changes.
    """
    plan = Plan(costs)
    if rotation is not None:
        plan.add_and_explain([case for case in cases if case.in_core], "the core")
    for part in parts_of([case for case in cases if case.is_new]):
        plan.add_and_explain(part, f"{_name(part)} has tests without a recorded cost")
    if rotation is None:
        _add_affected(plan, cases, changes, math.inf)
    else:
        others = [case for case in cases if not case.in_core]
        _add_affected(plan, others, changes, budget_s - SLICE_S)
        _add_slice(plan, others, rotation, budget_s)
    return plan
