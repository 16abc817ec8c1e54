"""Runs the fuzz targets of the AWS APIs on their seeds and on small changes of them."""

import random
import subprocess
import sys
from pathlib import Path

import pytest

from tests.aws.fuzz_requests import TARGETS, AwsChunked, Signatures, mutate

FUZZ = Path(__file__).resolve().parents[2] / "scripts/fuzz"


@pytest.mark.parametrize("name", TARGETS)
def test_every_seed_and_its_neighbours_are_accepted_or_refused(name):
    target, chance = TARGETS[name](), random.Random(name)

    def change_a_byte(data, size):
        at = chance.randrange(len(data))
        return (data[:at] + chance.randbytes(chance.randrange(3)) + data[at + 1 :])[:size]

    seeds = list(target.seeds())
    for seed in seeds:
        target.run(seed)
    for _ in range(200):
        target.run(mutate(chance.choice(seeds), 4096, chance.random(), change_a_byte))


def test_the_signed_seeds_are_valid():
    """Otherwise the fuzzer would never get past the verification of a signature."""
    assert [Signatures().run(seed) for seed in Signatures().seeds()] == [True] * 5
    assert [AwsChunked().run(seed) for seed in AwsChunked().seeds()] == [b"hello wor\r\nld"] * 3 + [b"x" * 128]


@pytest.mark.full
@pytest.mark.once
@pytest.mark.parametrize("name", TARGETS)
def test_a_search_guided_by_coverage_finds_nothing(name, tmp_path):
    pytest.importorskip("atheris")
    command = [sys.executable, FUZZ, "--seconds", "10", "--corpus", tmp_path, name]
    done = subprocess.run(command, capture_output=True, text=True, timeout=300)
    assert done.returncode == 0 and "nothing found" in done.stdout, done.stdout + done.stderr
