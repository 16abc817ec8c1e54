"""Declares the parts of the shared core that are listed together with those of the services."""

from nova0.controller.specs.model import Api, Check, Events, Every, Mount, ServiceSpec

SPEC = ServiceSpec(
    name="core",
    layer=0,
    apis=(Api("mesh", (Mount("/mesh/v1", ("api.mesh",)),), "api.error_bodies:mesh_shape", has_policy=False),),
    tables=("db.operation_tables", "db.activity.table"),
    operations=("workflows", "recovery.operations"),
    events=(Events("quotas"), Events("hosts", is_for_admins=True), Events("operations")),
    history=("activity", "operation", "outbox"),
    periodic=(Every(3600, "health.data_files:scan"), Every(300, "recovery.copies:sweep")),
    checks=(
        Check("database", "health.tasks:database"),
        Check("tasks", "health.tasks:failing"),
        Check("api", "health.machines:api_listener"),
        Check("versions", "health.machines:incompatible"),
        Check("liveness", "health.machines:unreachable"),
        Check("redundancy", "health.machines:redundancy", has_offline_form=True),
        Check("hosts", "health.machines:reported", concerns_servers=True, has_offline_form=True),
        Check("data_files", "health.data_files:missing", has_offline_form=True),
        Check("tls", "acme.state:issues"),
        Check("certificates", "health.dates:certificates"),
        Check("retention", "health.dates:retention"),
        Check("missing_data", "recovery.missing:issues", has_offline_form=True),
    ),
    outlive_hosts=("activity",),
    plain="activity debt fact lease operation outbox",
)
