"""Declares the parts of the shared core that are listed together with those of the services."""

from nova0.controller.specs.model import Api, Events, Mount, ServiceSpec

SPEC = ServiceSpec(
    name="core",
    layer=0,
    apis=(Api("mesh", (Mount("/mesh/v1", ("api.mesh",)),), "api.error_bodies:mesh_shape", has_policy=False),),
    tables=("db.operation_tables",),
    operations=("workflows",),
    events=(Events("quotas"), Events("hosts", is_for_admins=True), Events("operations")),
    history=("operation", "outbox"),
)
