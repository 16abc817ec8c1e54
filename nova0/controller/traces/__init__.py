"""Records the path of a request through the cloud, with the time of each step (docs/how-to/troubleshooting.md)."""
