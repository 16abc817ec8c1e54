"""Encrypted volumes on a machine: see docs/decisions/0049-encrypted-volumes.md."""
