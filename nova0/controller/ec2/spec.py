"""Declares the EC2 front end, which stores only what the OpenStack services have no place for."""

from nova0.controller.specs.model import AwsApi, Check, Dependent, Every, ServiceSpec

SPEC = ServiceSpec(
    name="ec2",
    layer=210,
    loaded_for=("ec2_record",),
    aws_apis=(AwsApi("ec2", "api.aws.query", port=8773, requires="compute"),),
    calls={"ec2 Describe": "reader", "ec2 Modify": "member"},
    tables=("ec2.tables",),
    periodic=(Every(3600, "ec2.cleanup:sweep"),),
    checks=(Check("private_subnets", "ec2.isolation:outdated_hosts"),),
    hooks={
        "network_restrictions": "ec2.isolation:restrictions",
        "refers_to_spare": "ec2.server_records:exist",
    },
    dependents=(Dependent("ec2_record", on_reset=True),),
    plain="ec2_record",
)
