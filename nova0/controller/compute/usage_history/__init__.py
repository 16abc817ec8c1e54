"""Stores, exports and checks the resource usage that `compute/metrics.py` samples. See DESIGN.md."""
