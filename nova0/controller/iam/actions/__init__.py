"""The actions of the IAM API."""
