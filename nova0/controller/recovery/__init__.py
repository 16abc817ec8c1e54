"""Writes backups, and reconciles the database with the hosts after a restore. See docs/how-to/restore.md."""
