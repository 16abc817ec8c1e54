"""Volumes in Ceph: see docs/decisions/0047-volumes-in-ceph.md."""
