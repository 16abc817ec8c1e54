"""Declares the certificate authorities of projects. Their routes are part of the Compute API."""

from nova0.controller.specs.model import Dependent, ServiceSpec

SPEC = ServiceSpec(
    name="pki",
    layer=20,
    loaded_for=("certificate_authority",),
    tables=("pki.tables",),
    hooks={
        "release_user": "pki.revocations:release_user",
        "carry_over_revocations": "pki.revocations:carry_over",
    },
    dependents=(Dependent("certificate_authority"), Dependent("certificate")),
    grants="certificate",
    plain="certificate_authority",
)
