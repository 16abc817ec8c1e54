"""Provider networks: those whose frames leave the host as they are, on one of its cards."""
