"""Runs the daemons of the Ceph add-on on this host. DESIGN.md describes the rules."""
