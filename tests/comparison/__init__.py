"""Records how a commit behaves, so that a refactoring can be compared with it. `scripts/compare` runs this."""
