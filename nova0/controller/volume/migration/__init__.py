"""Migration of a volume to another pool: see docs/decisions/0050-volume-migration.md."""
