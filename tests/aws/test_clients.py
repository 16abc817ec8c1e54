"""Journeys of other AWS clients. tests/vm/test_aws_provider.py has the one of OpenTofu."""

import json
import os
import subprocess
import textwrap

import pytest

from tests.aws import programs

pytestmark = [pytest.mark.long, pytest.mark.once]


@pytest.fixture
def shell(cloud, account, tmp_path):
    """Return a function that runs a script with the programs of a directory, as the account."""
    (tmp_path / "big").write_bytes(os.urandom(12 * 2**20))
    variables = cloud.machine.environment | cloud.machine.json("aws", "env") | {"LC_ALL": "C.UTF-8"}
    variables |= {"AWS_ACCESS_KEY_ID": account.access_key, "AWS_SECRET_ACCESS_KEY": account.secret_key}
    variables |= {"AWS_URL": cloud.url, "IMAGE": account.image_id(), "CHECKPOINT_DISABLE": "1"}
    assert variables["AWS_ENDPOINT_URL"] == cloud.url

    def run(directory, script):
        done = subprocess.run(
            ["sh", "-ec", textwrap.dedent(script)],
            env=variables | {"PATH": f"{directory}:{os.environ['PATH']}"},
            cwd=tmp_path,
            input="",
            capture_output=True,
            text=True,
        )
        assert done.returncode == 0, done.stdout[-4000:] + done.stderr
        return done.stdout

    return run


@pytest.mark.covers("S225")
def test_aws_cli(shell):
    script = """
        ID=$(aws ec2 run-instances --image-id $IMAGE --query 'Instances[0].InstanceId' --output text)
        aws s3 mb s3://from-cli
        aws s3 cp --quiet big s3://from-cli/dir/
        aws s3 sync --quiet s3://from-cli copy
        cmp big copy/dir/big
        aws s3 rb --force s3://from-cli
        aws ec2 wait instance-running --instance-ids $ID
        aws ec2 terminate-instances --instance-ids $ID --output text
    """
    assert "PREVIOUSSTATE\t16\trunning" in shell(
        programs.from_pypi("aws", "awscli<2", "apache-libcloud==3.9.1"), script
    )


def test_libcloud(cloud, shell):
    script = f"""
        python - <<END
        from libcloud.compute.drivers.ec2 import EC2NodeDriver
        from libcloud.storage.drivers.s3 import S3StorageDriver
        keys, where = ("$AWS_ACCESS_KEY_ID", "$AWS_SECRET_ACCESS_KEY"), dict(port={cloud.port}, secure=False)
        class Compute(EC2NodeDriver):
            def _ex_connection_class_kwargs(self):
                return super()._ex_connection_class_kwargs() | dict(url="{cloud.url}")
        ec2 = Compute(*keys, region="us-east-1", signature_version="4", **where)
        s3 = S3StorageDriver(*keys, host="127.0.0.1", **where)
        assert ec2.connection.host == s3.connection.host == "127.0.0.1"
        size = next(one for one in ec2.list_sizes() if one.id == "t3.nano")
        node = ec2.create_node("web", size, ec2.get_image("$IMAGE"))
        print([one.name for one in ec2.list_nodes()], ec2.destroy_node(node))
        bucket = s3.create_container("from-libcloud")
        bucket.upload_object("big", "big").download("copy")
        END
        cmp big copy
    """
    assert shell(programs.from_pypi("aws", "awscli<2", "apache-libcloud==3.9.1"), script) == "['web'] True\n"


def test_rclone(shell):
    script = """
        unset AWS_CA_BUNDLE
        export RCLONE_S3_PROVIDER=Other RCLONE_S3_ENV_AUTH=true RCLONE_S3_ENDPOINT=$AWS_URL RCLONE_S3_UPLOAD_CUTOFF=6M
        echo text >'a b+é'
        rclone sync . :s3:from-rclone
        rclone check --download . :s3:from-rclone
        rclone move :s3:from-rclone/big :s3:from-rclone/old
        rclone lsf -R :s3:from-rclone | sort
        rclone purge :s3:from-rclone
    """
    assert shell(programs.from_conda_forge("rclone", "rclone") / "bin", script) == "a b+é\nold/\nold/big\n"


def test_ansible(account, shell):
    directory = programs.from_pypi("ansible-aws", "ansible==12.3.0", "ansible-core==2.19.15", "boto3")
    options = f"-i localhost, -c local -e ansible_python_interpreter={directory / 'python'}"
    shell(directory, f"ANSIBLE_PIPELINING=1 ansible-playbook {options} {programs.JOURNEYS / 'ansible.yml'}")
    [[instance]] = [one["Instances"] for one in account.ec2.describe_instances()["Reservations"]]
    assert instance["PublicIpAddress"].startswith("203.0.113.")
    assert [one["DeviceName"] for one in instance["BlockDeviceMappings"]] == ["/dev/vda", "/dev/sdf"]
    assert account.s3.get_object(Bucket="from-ansible", Key="page")["Body"].read() == b"hello"


def test_packer(cloud, account, shell, tmp_path):
    builder = {"type": "amazon-ebs", "region": "us-east-1", "custom_endpoint_ec2": cloud.url, "communicator": "none"}
    builder |= {"access_key": account.access_key, "secret_key": account.secret_key}
    builder |= {"skip_metadata_api_check": True, "skip_credential_validation": True}
    builder |= {"source_ami": account.image_id(), "instance_type": "t3.nano", "ami_name": "baked", "tags": {"a": "b"}}
    (tmp_path / "template.json").write_text(json.dumps({"builders": [builder]}))
    shell(
        programs.from_debian("packer", "packer=1.6.6*") / "usr/bin",
        "AWS_POLL_DELAY_SECONDS=1 packer build template.json",
    )
    [image] = account.ec2.describe_images(Owners=["self"])["Images"]
    assert (image["Name"], image["State"], image["Tags"]) == ("baked", "available", [{"Key": "a", "Value": "b"}])
    assert [one["GroupName"] for one in account.ec2.describe_security_groups()["SecurityGroups"]] == ["default"]
