"""Volumes in Ceph: see decision 47."""
