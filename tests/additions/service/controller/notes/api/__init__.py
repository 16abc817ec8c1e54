"""The HTTP front end of the notes service."""
