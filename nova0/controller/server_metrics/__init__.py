"""What servers have used in the last hour."""
