"""The policy language of AWS, which IAM roles and S3 buckets share."""
