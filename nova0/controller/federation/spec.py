"""Declares single sign-on. Its routes are part of the Identity API."""

from nova0.controller.specs.model import Check, Every, ServiceSpec

SPEC = ServiceSpec(
    name="federation",
    layer=72,
    loaded_for=("identity_provider", "external_account"),
    tables=("federation.tables",),
    history=("own_project",),
    periodic=(Every(10, "federation.checks:run_due"), Every(10, "federation.vpn_clients:enforce")),
    checks=(Check("identity_providers", "federation.checks:issues"),),
    hooks={
        "directory_login": "federation.sign_in:with_password",
        "release_user": "federation.accounts:release_user",
        "is_group_class": "federation.rules:is_class",
        "release_class": "federation.rules:forget_class",
        "release_domain": "federation.providers:release_domain",
        "carry_over_revocations": "federation.revocations:carry_over",
    },
    grants="federation_protocol group_class identity_provider",
    plain="external_account federation_mapping own_project",
)
