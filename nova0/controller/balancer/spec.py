"""Declares the load balancer service."""

from nova0.controller.specs.model import (
    Api,
    Catalog,
    Cells,
    Check,
    Events,
    Every,
    Expiry,
    Mount,
    Owned,
    Quota,
    ServiceSpec,
)

_WITHOUT_LBAAS = (r"^/(?!lbaas\b|octavia\b|$)", "/lbaas/")  # Octavia serves both forms.

SPEC = ServiceSpec(
    name="balancer",
    layer=75,
    loaded_for=("balancer",),
    apis=(
        Api(
            "load-balancer",
            (
                Mount("/load-balancer/v2", ("api.balancer",), path_alias=_WITHOUT_LBAAS),
                Mount("/load-balancer/v2.0", ("api.balancer",), path_alias=_WITHOUT_LBAAS),
                Mount("/load-balancer", ("api.versions.balancer",), is_stateless=True),
            ),
            error_body="api.error_bodies:balancer_shape",
            port=9876,
            assumes_json=True,
            cell_versions="api.versions.balancer:of_cell",
        ),
    ),
    catalog=(Catalog("load-balancer", "octavia", "/load-balancer", is_fallback=True),),
    tables=("balancer.tables",),
    quota_report="balancer.quotas:report",
    quotas=(
        Quota("lb_loadbalancer", 20, "Maximum load balancers per project. -1: no limit."),
        *(Quota(f"lb_{kind}", -1) for kind in ("listener", "pool", "member", "healthmonitor", "l7policy", "l7rule")),
    ),
    events=(Events("balancers"),),
    periodic=(Every(15, "balancer.expiry:follow"),),
    checks=(Check("balancers", "balancer.statuses:issues"),),
    hooks={
        "balancer_revisions": "balancer.host_views:revisions",
        "balancer_view": "balancer.host_views:view",
        "balancer_report": "balancer.reports:record",
        "balancer_repairs": "balancer.placement:repairs",
        "balancer_names": "balancer.placement:names_on",
        "vip_names": "balancer.placement:vip_names",
        "balancer_drain": "balancer.placement:drain",
    },
    cells=Cells.PER_SITE,
    owned=(Owned("load balancers", "balancer", "balancer.service:purge", quota="lb_loadbalancer", title="NULL"),),
    sealed=("balancer_certificate",),
    parts=("balancer_part",),
    plain="balancer balancer_certificate balancer_part balancer_profile",
    outlive_hosts=("balancer",),  # A stranded load balancer names its last host until another one can run it.
    without_login={"load balancers": Expiry.STOPS},
)
