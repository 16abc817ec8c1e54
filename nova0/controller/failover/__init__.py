"""Automatic failover between controllers that share a PostgreSQL database (decision 54)."""
