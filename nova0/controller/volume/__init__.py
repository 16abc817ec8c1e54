"""The rules of volumes, as functions inside a transaction: see decision 48."""
