"""Encrypted volumes on a machine: see decision 49."""
