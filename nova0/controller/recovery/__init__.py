"""Brings the store and the hosts back into agreement after a restore. docs/backup.md describes the procedures."""
