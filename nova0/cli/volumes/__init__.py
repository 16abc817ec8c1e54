"""What the commands on volumes share."""
