"""Routers, external networks and floating addresses in the store, and which hosts run them."""
