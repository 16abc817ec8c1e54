"""Routers on a host: a namespace each, and the external addresses that this host answers for."""
