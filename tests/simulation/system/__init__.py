"""Simulates the operating system under nova0: clocks, processes, threads, files, sockets and ZeroMQ."""
