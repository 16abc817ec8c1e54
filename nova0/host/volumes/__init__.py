"""Volumes on a machine: the pools that it keeps, and its guests' ways to volumes anywhere. See DESIGN.md."""
