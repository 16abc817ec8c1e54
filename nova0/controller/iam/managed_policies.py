"""Finds a managed policy by its ARN, among those of a project and those that AWS provides."""

from __future__ import annotations

import hashlib
import json

from nova0.controller.errors import AwsError
from nova0.controller.iam import entities
from nova0.controller.iam.tables import EntityRow

_S3_READ = ["s3:Get*", "s3:List*"]
# These grant the same actions as AWS's policies, as far as nova0 has those actions.
_ACTIONS = {
    "AdministratorAccess": ["*"],
    "AmazonEC2FullAccess": ["ec2:*"],
    "AmazonEC2ReadOnlyAccess": ["ec2:Describe*"],
    "AmazonS3FullAccess": ["s3:*"],
    "AmazonS3ReadOnlyAccess": _S3_READ,
    "PowerUserAccess": ["ec2:*", "s3:*", "ssm:*"],
    "ReadOnlyAccess": ["ec2:Describe*", "ec2:Get*", "ssm:Get*", *_S3_READ],
}


def _built_in(name: str) -> EntityRow:
    statement = {"Effect": "Allow", "Action": _ACTIONS[name], "Resource": "*"}
    version = {"document": json.dumps({"Version": "2012-10-17", "Statement": [statement]}), "created_at": 0}
    data = {"path": "/", "tags": {}, "description": "", "default": "v1", "versions": {"v1": version}}
    id = entities.POLICY.id_prefix + hashlib.sha256(name.encode()).hexdigest()[:17].upper()
    return EntityRow(id=id, project_id="", kind=entities.POLICY.name, name=name, data=data, created_at=0)


BUILT_IN = {entities.arn(row): row for row in map(_built_in, _ACTIONS)}


def get(project_id: str, arn: str) -> EntityRow:
    """Return a policy for reading. Call this function in a transaction."""
    if arn.startswith("arn:aws:iam::aws:") and arn not in BUILT_IN:
        raise AwsError("NoSuchEntity", f"nova0 does not have the policy {arn}. It has {', '.join(_ACTIONS)}.", 404)
    return BUILT_IN.get(arn) or entities.POLICY.by_arn(project_id, arn)


def document_of(row: EntityRow) -> str:
    return str(row.data["versions"][row.data["default"]]["document"])
