"""Divides the files of the full tier into shards of about equal cost."""

import argparse

from tests.selection.costs import LEVELS, NEW_TEST_S, Costs

NEW_FILE_S = 20 * NEW_TEST_S


def parse(text) -> tuple[int, int]:
    number, _, count = text.partition("/")
    if not (number.isdecimal() and count.isdecimal() and 1 <= int(number) <= int(count)):
        raise argparse.ArgumentTypeError(f"{text!r} is not a shard: 2/6 is the second of six")
    return int(number), int(count)


def file_s(costs: Costs, file, stores) -> float:
    """Return the cost of all tests of a file on these stores."""
    names = costs.recorded("sqlite", file).tests
    tests = (costs.test_s(store, file, name, level) or 0 for store in stores for name in names for level in LEVELS)
    return sum(tests) + sum(costs.setup_s(store, file) for store in stores) if names else NEW_FILE_S


def divide(cost_s: dict[str, float], count) -> list[list[str]]:
    """Give each file, the most expensive first, to the shard that is cheapest so far."""
    shards, totals = [[] for _ in range(count)], [0.0] * count
    for file in sorted(cost_s, key=lambda file: (-cost_s[file], file)):
        cheapest = totals.index(min(totals))
        shards[cheapest].append(file)
        totals[cheapest] += cost_s[file]
    return shards
