"""Migration of a volume to another pool: see decision 50."""
