"""Declares the key manager."""

from nova0.controller.specs.model import Api, Catalog, Cells, Every, Mount, Owned, Quota, ServiceSpec

_URL_AS_ID = (r"^/(secrets|containers)/https?:/.*?/v1/\1/", r"/\1/")  # openstacksdk sends the reference as the ID.
_DISPATCHER = "api.secrets.service:SecretsService"
_UNSUPPORTED = {
    "cas": "certificate authorities in the key manager",
    "orders": "orders; generate the key yourself and store it as a secret",
    "secret-stores": "multiple secret stores",
    "transport_keys": "transport keys",
}

SPEC = ServiceSpec(
    name="secrets",
    layer=65,
    loaded_for=("secret", "secret_container"),
    apis=(
        Api(
            "key-manager",
            (
                Mount(
                    "/key-manager/v1", ("api.secrets", "api.versions.secrets:ONE"), _DISPATCHER, path_alias=_URL_AS_ID
                ),
                Mount("/key-manager", ("api.versions.secrets:EVERY",), _DISPATCHER, is_stateless=True),
            ),
            error_body="api.secrets.error_body:shape",
            port=9311,
            unsupported=_UNSUPPORTED,
            cell_versions="api.versions.secrets:of_cell",
            link_keys=("secret_ref", "container_ref", "acl_ref", "metadata_ref"),
        ),
    ),
    catalog=(Catalog("key-manager", "barbican", "/key-manager", is_fallback=True),),
    tables=("secrets.tables",),
    sealed=("secret",),
    owned=(
        Owned("secret containers", "secret_container", "secrets.containers:delete", quota="secret_containers"),
        Owned("secrets", "secret", "secrets.service:delete", quota="secrets"),
    ),
    quota_report="secrets.quotas:report",
    quotas=(
        Quota("secrets", 1000, "Maximum secrets per project."),
        Quota("secret_containers", 1000, "Maximum secret containers per project."),
        Quota("secrets_size_kb", 10_240, "Maximum total size of the payloads of a project's secrets, in KiB."),
    ),
    periodic=(Every(3600, "secrets.service:sweep"),),
    hooks={"carry_over_revocations": "secrets.acls:carry_over"},
    cells=Cells.PER_SITE,
    grants="secret secret_container",
    without_login={},
)
