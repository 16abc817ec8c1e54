"""Encrypted volumes: see decision 49."""
