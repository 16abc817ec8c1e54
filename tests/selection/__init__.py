"""Selects the tests of a run within a budget of recorded costs. README.md in this directory explains the design."""

from pathlib import Path

HERE = Path(__file__).parent
REPO = HERE.parents[1]
RECORDS = REPO / "build/test-records"
