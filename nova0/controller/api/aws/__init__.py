"""The front ends for the EC2, STS, IAM and S3 APIs. Only `routing` is imported before their first request."""
