"""Finds a managed policy by its ARN, among those of a project and those that AWS provides."""

from __future__ import annotations

import hashlib
import json

from nova0.controller.errors import AwsError
from nova0.controller.iam import entities
from nova0.controller.iam.tables import EntityRow

_S3_READ = ["s3:Get*", "s3:List*"]
_NETWORKS = ["ec2:DescribeSecurityGroups", "ec2:DescribeSubnets", "ec2:DescribeVpcs"]
_FOR_RDS = [*_NETWORKS, "ec2:DescribeAccountAttributes", "ec2:DescribeAvailabilityZones"]
_FOR_RDS += ["ec2:DescribeInternetGateways", "ec2:DescribeVpcAttribute"]
_PARAMETERS = ["ssm:GetParameter", "ssm:GetParameters"]
# These grant the same actions as AWS's policies, as far as nova0 has those actions. The actions of other services are
# abridged, because they never apply. A key is a policy's path and name.
_ACTIONS = {
    "AdministratorAccess": ["*"],
    "AmazonEC2FullAccess": ["ec2:*"],
    "AmazonEC2ReadOnlyAccess": ["ec2:Describe*"],
    "AmazonS3FullAccess": ["s3:*"],
    "AmazonS3ReadOnlyAccess": _S3_READ,
    "PowerUserAccess": ["ec2:*", "s3:*", "ssm:*"],
    "ReadOnlyAccess": ["ec2:Describe*", "ec2:Get*", "ssm:Get*", *_S3_READ],
    "AmazonDynamoDBFullAccess": ["dynamodb:*", *_NETWORKS],
    "AmazonDynamoDBReadOnlyAccess": ["dynamodb:GetItem", *_NETWORKS],
    "AmazonEC2ContainerRegistryFullAccess": ["ecr:*"],
    "AmazonEC2ContainerRegistryPowerUser": ["ecr:BatchGetImage", "ecr:PutImage"],
    "AmazonEC2ContainerRegistryPullOnly": ["ecr:BatchGetImage"],
    "AmazonEC2ContainerRegistryReadOnly": ["ecr:BatchGetImage", "ecr:ListImages"],
    "AmazonElasticFileSystemClientFullAccess": ["elasticfilesystem:Client*"],
    "AmazonElasticFileSystemClientReadWriteAccess": ["elasticfilesystem:ClientMount", "elasticfilesystem:ClientWrite"],
    "AmazonElasticFileSystemsUtils": ["ec2:DescribeAvailabilityZones", *_PARAMETERS],
    "AmazonPrometheusRemoteWriteAccess": ["aps:RemoteWrite"],
    "AmazonRDSFullAccess": ["rds:*", *_FOR_RDS],
    "AmazonRDSReadOnlyAccess": ["rds:Describe*", *_FOR_RDS],
    "AmazonRoute53FullAccess": [
        *("route53:*", "ec2:DescribeRegions", "ec2:DescribeVpcEndpoints", "ec2:DescribeVpcs"),
        *("s3:GetBucketLocation", "s3:GetBucketWebsite", "s3:ListBucket"),
    ],
    "AmazonRoute53ReadOnlyAccess": ["route53:Get*", "route53:List*"],
    "AmazonSESFullAccess": ["ses:*"],
    "AmazonSNSFullAccess": ["sns:*"],
    "AmazonSQSFullAccess": ["sqs:*"],
    "AmazonSQSReadOnlyAccess": ["sqs:ListQueues"],
    "AmazonSSMDirectoryServiceAccess": ["ds:CreateComputer"],
    "AmazonSSMFullAccess": ["ssm:*", "ec2:DescribeInstanceStatus"],
    "AmazonSSMManagedEC2InstanceDefaultPolicy": ["ssm:UpdateInstanceInformation"],
    "AmazonSSMManagedInstanceCore": ["ssm:UpdateInstanceInformation", *_PARAMETERS],
    "AmazonSSMPatchAssociation": ["ssm:GetPatchBaseline"],
    "AmazonSSMReadOnlyAccess": ["ssm:Get*"],
    "AWSXRayDaemonWriteAccess": ["xray:PutTraceSegments"],
    "CloudWatchAgentAdminPolicy": ["cloudwatch:PutMetricData", "ec2:DescribeTags"],
    "CloudWatchAgentServerPolicy": ["cloudwatch:PutMetricData", "ec2:DescribeTags", "ec2:DescribeVolumes"],
    "CloudWatchFullAccess": ["cloudwatch:*"],
    "CloudWatchFullAccessV2": ["cloudwatch:*"],
    "CloudWatchLogsFullAccess": ["logs:*"],
    "CloudWatchLogsReadOnlyAccess": ["logs:Get*"],
    "CloudWatchReadOnlyAccess": ["cloudwatch:Get*"],
    "EC2InstanceConnect": ["ec2-instance-connect:SendSSHPublicKey", "ec2:DescribeInstances"],
    "SecretsManagerReadWrite": ["secretsmanager:*", *_NETWORKS],
    "service-role/AmazonEC2ContainerServiceforEC2Role": ["ecs:Poll", "ec2:DescribeTags"],
    "service-role/AmazonEC2RoleforAWSCodeDeploy": ["s3:GetObject", "s3:GetObjectVersion", "s3:ListBucket"],
    "service-role/AmazonEC2RoleforSSM": [
        *("ssm:GetParameters", "ec2:DescribeInstanceStatus", "s3:GetBucketLocation", "s3:GetEncryptionConfiguration"),
        *("s3:GetObject", "s3:PutObject", "s3:ListBucket"),
        *("s3:AbortMultipartUpload", "s3:ListBucketMultipartUploads", "s3:ListMultipartUploadParts"),
    ],
}


def _built_in(key: str) -> EntityRow:
    path, _, name = f"/{key}".rpartition("/")
    statement = {"Effect": "Allow", "Action": _ACTIONS[key], "Resource": "*"}
    version = {"document": json.dumps({"Version": "2012-10-17", "Statement": [statement]}), "created_at": 0}
    data = {"path": f"{path}/", "tags": {}, "description": "", "default": "v1", "versions": {"v1": version}}
    id = entities.POLICY.id_prefix + hashlib.sha256(name.encode()).hexdigest()[:17].upper()
    return EntityRow(id=id, project_id="", kind=entities.POLICY.name, name=name, data=data, created_at=0)


BUILT_IN = {entities.arn(row): row for row in map(_built_in, _ACTIONS)}


def get(project_id: str, arn: str) -> EntityRow:
    """Return a policy for reading. Call this function in a transaction."""
    if arn.startswith("arn:aws:iam::aws:") and arn not in BUILT_IN:
        message = f"nova0 does not have the policy {arn}. `aws iam list-policies --scope AWS` lists the available ones."
        raise AwsError("NoSuchEntity", message, 404)
    return BUILT_IN.get(arn) or entities.POLICY.by_arn(project_id, arn)


def document_of(row: EntityRow) -> str:
    return str(row.data["versions"][row.data["default"]]["document"])
