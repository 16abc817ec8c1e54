"""Copies the keys, the data files and an SQLite database to machines that can replace the controller."""
