"""Chooses what a test reads, so that the downloads of any 30 days stay within a plan's budget."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field

from nova0.objects.backup_plan import BUDGET_DAYS, Rotation

DAY_S = 86_400
BOOT_INTERVAL_DAYS = 60  # The boots then take at most half of the default budget, and the rest goes to old blocks.


def monthly_bytes(percent: int, block_bytes: int, manifest_sizes: list[int], interval_days: int) -> int:
    """Return what the tests may download, after the manifests that every backup and every test reads."""
    jobs = 2 * (BUDGET_DAYS + 1) if interval_days == 1 else BUDGET_DAYS + 1 + BUDGET_DAYS // (interval_days or 7) + 1
    manifests = sum(manifest_sizes) + 3 * max(manifest_sizes, default=0)
    return max(0, block_bytes * percent // 100 - jobs * manifests)


@dataclass
class Budget:
    """One test's share. It changes `rotation`. A test that only `repeats` reads nothing but what has failed before."""

    rotation: Rotation
    monthly: int
    interval_days: int
    now: float
    size_of: Callable[[str], int]  # It returns the bytes of a stored block.
    repeats: bool
    too_large: list[str] = field(default_factory=list)  # These servers would never fit.
    _is_saving_up: bool = False

    def __post_init__(self) -> None:
        recent = (one for one in self.rotation.downloads if abs(self.now - one[0]) <= BUDGET_DAYS * DAY_S)
        self.rotation.downloads = list(recent)
        self._left = self.monthly - sum(count for _, count in self.rotation.downloads)
        self._share = self.monthly * min(self.interval_days or 7, BUDGET_DAYS) // BUDGET_DAYS

    def servers(self, blocks: Mapping[str, set[str]], failed: Collection[str], database: set[str]) -> list[str]:
        """Return the servers to boot: those that have failed, and then those that have waited longest."""
        booted = self.rotation.booted = {id: at for id, at in self.rotation.booted.items() if id in blocks}
        due = (id for id in blocks if id in failed or abs(self.now - booted.get(id, 0)) >= BOOT_INTERVAL_DAYS * DAY_S)
        chosen, planned, spent = list[str](), set(database), self._cost(database)
        largest = self.monthly - spent * (BUDGET_DAYS // (self.interval_days or 7) + 1)
        for id in sorted(due, key=lambda id: (id not in failed, booted.get(id, 0), id)):
            cost = self._cost(blocks[id] - planned)
            if self._cost(blocks[id]) > largest:
                self.too_large.append(id)
            elif id not in failed and (self.repeats or self._is_saving_up or (chosen and spent >= self._share)):
                continue
            elif spent + cost <= self._left:
                chosen.append(id)
                planned, spent = planned | blocks[id], spent + cost
            elif id not in failed:
                self._is_saving_up = True
        return chosen

    def blocks(self, all_blocks: Collection[str], already_read: Collection[str], spent: int) -> list[str]:
        """Return the damaged blocks, and the next ones in the order of their IDs. The test has downloaded `spent`."""
        chosen = [id for id in self.rotation.damaged if id in all_blocks and id not in already_read]
        if self.repeats or self._is_saving_up:
            return chosen
        ids, spent = sorted(all_blocks), spent + self._cost(chosen)
        start = bisect_right(ids, self.rotation.cursor)
        for id in ids[start:] + ids[:start]:
            if id not in already_read:
                if spent >= self._share or spent + self.size_of(id) > self._left:
                    break
                chosen.append(id)
                spent += self.size_of(id)
            self.rotation.cursor = id
        return chosen

    def _cost(self, ids: Iterable[str]) -> int:
        return sum(map(self.size_of, ids))
