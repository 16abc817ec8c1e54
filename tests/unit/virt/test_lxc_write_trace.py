"""The list of a container's changed ranges has a bounded length, and never loses a byte."""

import random

import pytest

from nova0.host.virt.lxc.write_trace import merged

pytestmark = pytest.mark.quick


def test_ranges_that_touch_or_overlap_are_merged():
    assert merged([(30, 40), (0, 10), (10, 20), (2, 5), (35, 50)], 10) == [(0, 20), (30, 50)]


def test_too_many_ranges_lose_their_smallest_gaps():
    assert merged([(0, 512), (1024, 1536), (1 << 30, 2 << 30)], 2) == [(0, 1536), (1 << 30, 2 << 30)]
    ranges = [(block << 12, block + 1 << 12) for block in random.Random(1).sample(range(1 << 24), 1000)]
    result = merged(ranges, 50)
    assert len(result) <= 50
    assert all(any(first <= start and end <= last for first, last in result) for start, end in ranges)
