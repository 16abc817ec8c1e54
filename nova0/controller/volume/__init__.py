"""The rules of volumes, as functions inside a transaction: see docs/decisions/0048-volumes.md."""
