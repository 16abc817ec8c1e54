"""The S3 REST API."""
