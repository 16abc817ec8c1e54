"""The EC2 view of a project. Its actions call the same services as the OpenStack APIs."""
