"""What only an ephemeral cloud has: faults on demand, and what its reset needs. No other process sets these up."""
