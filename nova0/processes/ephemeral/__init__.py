"""A cloud for tests of clients, in one process: the only one that can be reset and has faults on demand."""
