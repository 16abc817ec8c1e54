"""The parts of `scripts/bench instant`."""
