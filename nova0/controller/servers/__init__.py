"""The part of the core that finds a server, checks its state and queues an operation on it."""
