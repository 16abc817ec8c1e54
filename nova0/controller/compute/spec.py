"""Declares the compute service. Its API also carries nova0's own routes."""

from nova0.controller.specs.model import Api, Catalog, Cells, Events, Mount, Omitted, Quota, ServiceSpec

SPEC = ServiceSpec(
    name="compute",
    layer=70,
    apis=(
        Api(
            "compute",
            (
                Mount(
                    "/v2.1",
                    ("api.compute", "api.versions.compute:CURRENT"),
                    microversions="api.microversion",
                    project_in_path=True,
                    is_stateless=True,
                ),
                Mount(
                    "/v2",
                    ("api.compute", "api.versions.compute:LEGACY"),
                    is_legacy=True,
                    project_in_path=True,
                    is_stateless=True,
                ),
                Mount("/nova0/v1", ("api.nova0",)),
                Mount("", ("api.versions.compute",)),
            ),
            error_body="api.error_bodies:compute_shape",
            is_like_nova=True,
            empty_id=".*/os-(simple-tenant-usage|volumes)|DELETE .*/(images|os-security-groups)",
        ),
    ),
    catalog=(Catalog("compute", "nova", "/v2.1"),),
    tables=("db.compute_tables", "compute.consoles.tokens"),
    operations=("compute.operations",),
    quotas=(
        Quota("instances", 10, "Maximum servers per project. -1: no limit.", "servers"),
        Quota("cores", 20, "Maximum vCPUs per project.", "class:VCPU"),
        Quota("ram", 50 * 1024, "Maximum server memory per project, in MiB.", "class:MEMORY_MB"),
        Quota("metadata_items", 128, "Maximum metadata items per server.", "server_metadata_items"),
        Quota(
            "injected_files",
            5,
            "Maximum injected (personality) files, before microversion 2.57.",
            "server_injected_files",
        ),
        Quota(
            "injected_file_content_bytes",
            10 * 1024,
            "Maximum size of an injected file, in bytes.",
            "server_injected_file_content_bytes",
        ),
        Quota(
            "injected_file_path_bytes",
            255,
            "Maximum path length of an injected file, in bytes.",
            "server_injected_file_path_bytes",
        ),
        Quota("key_pairs", 100, "Maximum key pairs per user.", "server_key_pairs"),
        Quota("server_groups", 10, "Maximum server groups per project."),
        Quota("server_group_members", 10, "Maximum servers per server group."),
    ),
    events=(
        Events("servers", follows_project=True),
        Events("metrics", follows_project=True),
        Events("keypairs"),
        Events("flavors"),
        Events("backup_plans"),
    ),
    cells=Cells.COPIED,
    parent_paths=("/v2/servers/", "/v2.1/servers/", "/nova0/v1/servers/", "/nova0/v1/tunnel/", "/nova0/v1/bandwidth/"),
    omitted=(Omitted("server", "instance", "deleted_at IS NULL AND host IS NOT NULL"),),
)
