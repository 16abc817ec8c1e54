"""Backups of volumes: see decision 51."""
