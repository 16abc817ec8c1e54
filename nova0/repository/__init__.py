"""Stores backups in a directory, on another host or in S3. See docs/reference/repository-format.md."""
