"""Declares the load balancer service."""

from nova0.controller.specs.model import (
    Api,
    Catalog,
    Cells,
    Check,
    Drained,
    Events,
    Every,
    Expiry,
    Mount,
    Owned,
    PortOwner,
    Quota,
    ServiceSpec,
)

DEVICE_OWNER = "network:load_balancer"
_WITHOUT_LBAAS = (r"^/(?!lbaas\b|octavia\b|$)", "/lbaas/")  # Octavia serves both forms.

_UNSUPPORTED = {
    "octavia/amphorae": "amphorae; its load balancers run on the hosts",
}

SPEC = ServiceSpec(
    name="balancer",
    layer=75,
    loaded_for=("balancer",),
    apis=(
        Api(
            "load-balancer",
            (
                Mount("/load-balancer/v2", ("balancer.api.v2",), path_alias=_WITHOUT_LBAAS),
                Mount("/load-balancer/v2.0", ("balancer.api.v2",), path_alias=_WITHOUT_LBAAS),
                Mount("/load-balancer", ("balancer.api.versions",), is_stateless=True),
            ),
            error_body="balancer.api.error_body:shape",
            port=9876,
            unsupported=_UNSUPPORTED,
            assumes_json=True,
            cell_versions="balancer.api.versions:of_cell",
        ),
    ),
    catalog=(Catalog("load-balancer", "octavia", "/load-balancer", is_fallback=True),),
    tables=("balancer.tables",),
    quota_report="balancer.quotas:report",
    quota_prefix="lb_",
    quotas=(
        Quota("lb_loadbalancer", 20, "Maximum load balancers per project. -1: no limit."),
        *(Quota(f"lb_{kind}", -1) for kind in ("listener", "pool", "member", "healthmonitor", "l7policy", "l7rule")),
    ),
    events=(Events("balancers"),),
    periodic=(Every(15, "balancer.expiry:follow"),),
    checks=(Check("balancers", "balancer.statuses:issues"),),
    hooks={"appliance_names": "balancer.placement:vip_names"},
    agent="balancer.agent:BalancerAgent",
    port_owners=(PortOwner(DEVICE_OWNER, "load balancer", is_appliance=True),),
    drained=(Drained("load balancer", "balancer.placement:names_on", "balancer.placement:drain"),),
    cells=Cells.PER_SITE,
    owned=(Owned("load balancers", "balancer", "balancer.service:purge", quota="lb_loadbalancer", title="NULL"),),
    sealed=("balancer_certificate",),
    parts=("balancer_part",),
    plain="balancer balancer_certificate balancer_part balancer_profile",
    outlive_hosts=("balancer",),  # A stranded load balancer names its last host until another one can run it.
    without_login={"load balancers": Expiry.STOPS},
)
