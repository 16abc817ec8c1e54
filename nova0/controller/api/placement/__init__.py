"""The Placement API: a file for each resource."""
