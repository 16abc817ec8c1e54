"""Which things a client must read again: found in what the store writes, and gathered for the event stream."""
