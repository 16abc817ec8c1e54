"""What networks and ports have beyond IPv4 addresses and security groups, a file each."""
