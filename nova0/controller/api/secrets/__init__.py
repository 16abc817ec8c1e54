"""The Key Manager API (Barbican v1)."""
