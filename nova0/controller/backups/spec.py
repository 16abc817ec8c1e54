"""Declares the plans that back up the whole cloud. Their routes are below /nova0/v1."""

from nova0.controller.specs.model import Check, ServiceSpec

SPEC = ServiceSpec(
    name="backups",
    layer=71,
    tables=("backups.tables",),
    checks=(Check("cloud_backups", "backups.health:issues"),),
    hooks={"carry_over_revocations": "backups.plans:carry_over"},
    history=("restore_point",),
    grants="cloud_backup_plan",
    plain="backup_job restore_point",
)
