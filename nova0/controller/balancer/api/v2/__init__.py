"""The Load Balancer API (Octavia v2)."""
