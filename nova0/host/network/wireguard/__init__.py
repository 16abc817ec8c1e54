"""WireGuard on a host: the VPN servers of projects, and the encrypted underlay between hosts."""
