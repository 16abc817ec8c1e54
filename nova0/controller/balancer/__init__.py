"""The load balancer service. DESIGN.md describes it."""
