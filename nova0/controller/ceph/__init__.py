"""Manages the members of the Ceph add-on. nova0/host/ceph/DESIGN.md describes the rules."""
