"""The names in policy_file of the EC2 actions that have no equivalent OpenStack call."""

DESCRIBE, MODIFY = "ec2 Describe", "ec2 Modify"
CALLS = {DESCRIBE: "reader", MODIFY: "member"}
