"""Declares the certificate authorities of projects. Their routes are part of the Compute API."""

from nova0.controller.specs.model import ServiceSpec

SPEC = ServiceSpec(
    name="pki",
    layer=20,
    loaded_for=("certificate_authority",),
    tables=("pki.tables",),
    hooks={
        "carry_over_revocations": "pki.revocations:carry_over",
    },
)
