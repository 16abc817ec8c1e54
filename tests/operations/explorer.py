"""Several clients ask for operations drawn by a seed, on the same few servers, while faults come and go."""

from __future__ import annotations

import random
from collections import Counter
from collections.abc import Callable

import gevent

from nova0.controller.conductor import kinds
from tests.operations import checker
from tests.operations.cases import CASES
from tests.operations.client import Client

CLIENTS = 3
Fault = Callable[[random.Random], None]  # begins one, lets it last, and ends it


def explore(cloud: Client, seed: int, operations: int, faults: list[Fault], servers: int = 5) -> Counter[str]:
    """Until so many were acknowledged; then all must come to rest, sound. How many there were of each. The seed decides
    what is drawn, not how it interleaves."""
    acknowledged: Counter[str] = Counter()

    def client(rng: random.Random) -> None:
        while acknowledged.total() < operations:
            there = cloud.sql("SELECT uuid, vm_state, task_state FROM instance WHERE deleted_at IS NULL ORDER BY id")
            uuid, vm_state, task = rng.choice(there) if len(there) >= servers else ("", "", None)
            if not uuid:
                name = "boot"
            elif rng.random() < 0.05:  # whether it fits or not: a delete or a hard reboot ends what is under way
                name = rng.choice([name for name, case in CASES.items() if name != "boot" and case.drawn])
            else:
                name = "" if task else rng.choice(fitting(vm_state))
            if name and CASES[name].ask(cloud, uuid).status in (200, 202, 204):
                acknowledged[name] += 1
            gevent.sleep(rng.uniform(0, 6 * cloud.pause_s))

    def nemesis(rng: random.Random) -> None:
        while not all(one.dead for one in clients):
            gevent.sleep(rng.uniform(0, 80 * cloud.pause_s))
            rng.choice(faults)(rng)

    clients = [gevent.spawn(client, random.Random(f"{seed} {number}")) for number in range(CLIENTS)]
    everybody = [*clients, gevent.spawn(nemesis, random.Random(seed))]
    try:
        gevent.joinall(everybody, raise_error=True)
    finally:
        gevent.killall(everybody)
    cloud.heal()
    checker.settle(cloud)
    return acknowledged


def fitting(vm_state: str) -> list[str]:
    def fits(kind: str) -> bool:
        rules = [task.allowed for action in kinds.known()[kind].actions for task in action.tasks().values()]
        return any(vm_state in (rule.vm_states or ("error",)) for rule in rules) if rules else vm_state == "active"

    return [name for name, case in CASES.items() if name != "boot" and case.drawn and fits(case.kind)] or ["delete"]
