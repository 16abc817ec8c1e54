"""Announces the names of servers on the LAN by mDNS."""
