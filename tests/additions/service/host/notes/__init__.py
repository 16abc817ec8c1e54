"""Keeps the IDs of all notes on each host, and runs a daemon while there are any."""
