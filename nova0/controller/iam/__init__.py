"""The IAM roles and instance profiles that give instances temporary AWS keys."""
