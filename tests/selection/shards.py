"""Divides the files of the full tier into shards of about equal cost."""

import argparse

from tests.selection.costs import NEW_TEST_S, Costs

NEW_FILE_S = 20 * NEW_TEST_S


def parse(text) -> tuple[int, int]:
    number, _, count = text.partition("/")
    if not (number.isdecimal() and count.isdecimal() and 1 <= int(number) <= int(count)):
        raise argparse.ArgumentTypeError(f"{text!r} is not a shard: 2/6 is the second of six")
    return int(number), int(count)


def file_s(costs: Costs, file, stores) -> float:
    """Return the recorded cost of all tests of a file on these stores."""
    recorded = [(store, tests) for store in stores if (tests := costs.recorded(store, file).tests)]
    return sum(costs.setup_s(store, file) + sum(map(sum, tests.values())) for store, tests in recorded) or NEW_FILE_S


def divide(cost_s: dict[str, float], count) -> list[list[str]]:
    """Give each file, the most expensive first, to the shard that is cheapest so far."""
    shards, totals = [[] for _ in range(count)], [0.0] * count
    for file in sorted(cost_s, key=lambda file: (-cost_s[file], file)):
        cheapest = totals.index(min(totals))
        shards[cheapest].append(file)
        totals[cheapest] += cost_s[file]
    return shards
