"""The names in policy_file of the EC2 actions that have no equivalent OpenStack call."""

from nova0.controller.ec2.spec import SPEC

DESCRIBE, MODIFY = "ec2 Describe", "ec2 Modify"
CALLS = SPEC.calls
