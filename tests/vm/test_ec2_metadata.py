"""A real guest without a config drive keeps working after its instance begins to require IMDSv2."""

import pytest

from tests.aws.test_ec2_instances import stop
from tests.vm.test_ec2_root_disks import account, cloud, launch  # noqa: F401 - fixtures
from tests.vm.test_operations import real  # noqa: F401 - a fixture

pytestmark = [pytest.mark.root, pytest.mark.full, pytest.mark.timeout(900)]


def test_tiny_uses_a_token_and_a_copy_keeps_the_options_but_not_the_profile(cloud, account):  # noqa: F811
    id, profile = launch(cloud, account)[1], account.profile({"Action": "s3:*", "Resource": "*"})
    stop(account, id)
    account.ec2.modify_instance_metadata_options(InstanceId=id, HttpTokens="required")
    account.ec2.associate_iam_instance_profile(InstanceId=id, IamInstanceProfile={"Name": profile})
    cloud.nova0("copy", "one", "two")
    assert cloud.ssh("hostname", "two") == "two"
    assert " 401 " in cloud.ssh("wget -qO- http://169.254.169.254/latest/meta-data/ 2>&1; true", "two")
    [association] = account.ec2.describe_iam_instance_profile_associations()["IamInstanceProfileAssociations"]
    assert association["InstanceId"] == id
