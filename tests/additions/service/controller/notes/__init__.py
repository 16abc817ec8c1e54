"""A sample service that stores encrypted notes. Copy it to start a new service."""
