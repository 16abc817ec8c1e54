"""Provider networks in the store, and which hosts can carry a network."""
