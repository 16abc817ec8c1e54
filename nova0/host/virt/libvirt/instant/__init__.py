"""Starts servers as clones of a booted template. DESIGN.md in this directory describes the method."""
