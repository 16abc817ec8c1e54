"""Backups of volumes: see docs/decisions/0051-volume-backups.md."""
