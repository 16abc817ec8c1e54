"""Brings the store and the hosts back into agreement after a restore. See docs/how-to/restore.md."""
