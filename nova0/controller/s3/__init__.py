"""The object store behind the S3 API. Its index is in the database, and its data is in local files."""
