"""Saves, restores and tests the backups of the whole cloud. See DESIGN.md."""
