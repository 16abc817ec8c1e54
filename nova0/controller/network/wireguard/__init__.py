"""WireGuard in the store: the VPN servers of projects, and the keys of the encrypted underlay."""
