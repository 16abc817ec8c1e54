"""Declares the Heat add-on."""

from nova0.controller.specs.model import Api, Catalog, Check, Mount, Owned, ServiceSpec

SPEC = ServiceSpec(
    name="heat",
    layer=220,  # A purge removes the stacks first, because a stack can create every other kind of resource.
    loaded_for=("heat_addon",),
    supervisor="heat.supervisor:run",
    reset_status="heat.supervisor:reset_status",
    apis=(Api("orchestration", (Mount("/nova0/heat", ("api.orchestration",)),), has_policy=False),),
    catalog=(Catalog("orchestration", "heat", "/nova0/heat/v1/%(project_id)s", is_fallback=True),),
    tables=("heat.tables",),
    owned=(
        Owned(
            "stacks",
            "heat_stack",
            "heat.service:purge",
            live="NOT is_purged",
            title="NULL",
            lingering="EXISTS (SELECT 1 FROM heat_addon WHERE status = 'running')",
            order="id",
        ),
    ),
    checks=(Check("heat", "heat.service:issues"),),
    hooks={"release_project": "heat.accounts:release_project"},
    plain="heat_addon heat_block heat_stack",
    without_login={},
)
