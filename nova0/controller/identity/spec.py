"""Declares the identity service: domains, projects, users, credentials and the catalog."""

from nova0.controller.specs.model import Api, Catalog, Cells, Dependent, Events, Mount, ServiceSpec

_UNSUPPORTED = {
    "OS-ENDPOINT-POLICY": "endpoint policies",
    "OS-EP-FILTER": "endpoint groups",
    "OS-FEDERATION/saml2": "SAML",
    "OS-FEDERATION/service_providers": "SAML service providers",
    "OS-OAUTH1": "OAuth",
    "OS-OAUTH2": "OAuth",
    "auth/OS-FEDERATION": "SAML or the WebSSO redirect of Horizon",
    "domains/*/config": "domain-specific configuration; connect a directory with `nova0 ldap add NAME`",
    "domains/config": "domain-specific configuration; connect a directory with `nova0 ldap add NAME`",
    "policies": "the policies API",
}

SPEC = ServiceSpec(
    name="identity",
    layer=10,
    apis=(
        Api(
            "identity",
            (
                Mount(
                    "/identity/v3",
                    ("api.federation",),
                    is_stateless=True,
                    only_below=("/OS-FEDERATION/", "/NOVA0-SSO/"),
                ),
                Mount("/identity/v3", ("api.identity",), is_stateless=True),
                Mount("/identity", ("api.versions.identity",), is_stateless=True),
            ),
            port=5000,
            unsupported=_UNSUPPORTED,
        ),
    ),
    catalog=(Catalog("identity", "keystone", "/identity"),),
    tables=("db.identity_tables",),
    events=(Events("identity", is_for_admins=True),),
    cells=Cells.COPIED,
    keys=("token.key", "secrets/credential.key", "secrets/admin.password", "secrets/demo.password"),
    dependents=(
        Dependent("application_credential"),
        Dependent("credential"),
        Dependent("trust"),
        Dependent("role_assignment", "target_id"),
        Dependent("unified_limit", "owner_id"),
    ),
    grants="application_credential credential domain group_membership project role_assignment role_implication "
    "trust user",
    plain="access_rule catalog_service endpoint region revoked_token role unified_limit user_group",
)
