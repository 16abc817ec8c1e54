"""Encrypted volumes: see docs/decisions/0049-encrypted-volumes.md."""
