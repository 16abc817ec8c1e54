"""A certificate authority for each project."""
