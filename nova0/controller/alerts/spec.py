"""Declares the alerts. Their routes are below /nova0/v1."""

from nova0.controller.specs.model import Check, Events, ServiceSpec

SPEC = ServiceSpec(
    name="alerts",
    layer=15,
    tables=("alerts.tables",),
    checks=(Check("alerts", "alerts.service:issues"),),
    events=(Events("alerts", is_for_admins=True),),
    hooks={"carry_over_revocations": "alerts.service:carry_over"},
    grants="alert_destination",
)
