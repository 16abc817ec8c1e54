"""The host's part of backups and recovery. docs/decisions/0052-disk-backups.md describes the design."""
