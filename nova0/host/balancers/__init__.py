"""The load balancers of a host. See DESIGN.md in this directory."""
