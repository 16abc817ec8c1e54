"""The durable operations that create, move and save servers in cells."""
