"""Schema validation and time formats, which both the APIs and the services use."""
