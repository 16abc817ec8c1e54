"""The entry points of the identity service."""
