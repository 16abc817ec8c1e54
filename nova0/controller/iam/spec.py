"""Declares IAM, whose requests arrive through the Query API of EC2."""

from nova0.controller.specs.model import Dependent, Every, ServiceSpec

READ, MODIFY = "iam Describe", "iam Modify"
SPEC = ServiceSpec(
    name="iam",
    layer=85,
    loaded_for=("iam_entity",),
    calls={READ: "reader", MODIFY: "member"},
    tables=("iam.tables",),
    periodic=(Every(3600, "iam.associations:sweep"),),
    hooks={"carry_over_revocations": "iam.revocations:carry_over"},
    dependents=(Dependent("iam_entity", on_reset=True),),
    grants="iam_entity",
)
