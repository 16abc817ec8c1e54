"""The round-robin files of the usage history."""

import math
import os

import pytest

from nova0.controller.compute.usage_history import archive
from nova0.controller.compute.usage_history.archive import FILE_BYTES, RANGES

pytestmark = pytest.mark.quick
DAY_S = 86_400
NOW = 20_000 * DAY_S


def row(at, first, second=math.nan):
    return (at, first, second, *[math.nan] * 6)


def firsts(path, name, now, unsaved=()):
    return [(one[0] - NOW, one[1]) for one in archive.read(path, RANGES[name], now, unsaved)]


def test_every_range_averages_the_known_values_of_saved_and_unsaved_samples(tmp_path):
    archive.append(path := tmp_path / "a/b", [row(NOW, 10), row(NOW + 60, 20, 7)])
    archive.append(path, [row(NOW + 300, 30)])
    unsaved = [row(NOW + 360, 60)]
    assert firsts(path, "hour", NOW + 400, unsaved) == [(0, 10), (60, 20), (300, 30), (360, 60)]
    assert firsts(path, "day", NOW + 400, unsaved) == [(0, 15), (300, 45)]
    for name in ("week", "month", "year"):
        [found] = archive.read(path, RANGES[name], NOW + 400, unsaved)
        assert found[:3] == (NOW, 30, 7) and math.isnan(found[3])


def test_a_year_is_kept_in_a_fixed_size(tmp_path):
    archive.append(path := tmp_path / "a", [row(NOW + day * DAY_S, day) for day in range(800)])
    assert [value for _, value in firsts(path, "year", NOW + 799 * DAY_S)] == list(range(434, 800))
    assert [value for _, value in firsts(path, "week", NOW + 799 * DAY_S)] == list(range(793, 800))
    assert path.stat().st_size == FILE_BYTES < 250 * 1024


def test_the_ranges_do_not_overlap():
    ends = [one.first + one.records for one in RANGES.values()]
    assert [one.first for one in RANGES.values()] == [0, *ends[:-1]]


@pytest.mark.parametrize("damage", [lambda data: data[:30], lambda data: os.urandom(2 * len(data)), lambda data: b""])
def test_a_damaged_file_has_gaps_and_is_used_again(tmp_path, damage):
    archive.append(path := tmp_path / "a", [row(NOW, 1)])
    path.write_bytes(damage(path.read_bytes()))
    assert firsts(path, "hour", NOW) == firsts(path, "year", NOW) == []
    archive.append(path, [row(NOW, 2)])
    assert firsts(path, "year", NOW) == [(0, 2)] and path.stat().st_size == FILE_BYTES


@pytest.mark.parametrize("jump_s", [3000 * DAY_S, -3000 * DAY_S, 5 * DAY_S - NOW])
def test_samples_of_a_wrong_clock_neither_appear_nor_erase_the_others(tmp_path, jump_s):
    archive.append(path := tmp_path / "a", [row(NOW, 1)])
    archive.append(path, [row(NOW + jump_s, 99)])
    archive.append(path, [row(NOW + DAY_S, 2)])
    assert firsts(path, "year", NOW + DAY_S) == [(0, 1), (DAY_S, 2)]
