"""Volumes on servers: what a server has, how it gets them at its boot, and which hosts may reach them."""
