"""Declares the DNS service."""

from nova0.controller.specs.model import (
    Api,
    Catalog,
    Check,
    Dependent,
    Events,
    Every,
    Expiry,
    Mount,
    Owned,
    Quota,
    ServiceSpec,
)

_UNSUPPORTED = {
    "blacklists": "blacklists; restrict the names of zones with TLDs",
    "pools": "changing pools; all zones use one set of name servers",
    "service_statuses": "service statuses; use `nova0 doctor`",
    "zones/*/tasks/abandon": "abandoning a zone",
    "zones/*/tasks/pool_move": "several pools",
    "zones/*/tasks/transfer_requests": "moving a zone to another project; export and import it",
    "zones/*/tasks/xfr": "secondary zones",
    "zones/tasks/transfer_accepts": "moving a zone to another project; export and import it",
    "zones/tasks/transfer_requests": "moving a zone to another project; export and import it",
}

SPEC = ServiceSpec(
    name="dns",
    layer=55,
    loaded_for=("dns_zone",),
    apis=(
        Api(
            "dns",
            (
                Mount("/dns/v2", ("dns.api.v2",), "dns.api.v2.service:DnsService"),
                Mount("/dns", ("dns.api.versions",), is_stateless=True),
            ),
            error_body="dns.api.error_body:shape",
            port=9001,
            unsupported=_UNSUPPORTED,
        ),
    ),
    catalog=(Catalog("dns", "designate", "/dns", is_fallback=True),),
    tables=("dns.tables",),
    owned=(Owned("DNS zones", "dns_zone", "dns.zones:purge", quota="dns_zones"),),
    dependents=(Dependent("dns_task", on_reset=True),),
    parts=("dns_recordset", "dns_share"),
    quota_prefix="dns_",
    quotas=(
        Quota("dns_zones", 10, "Maximum DNS zones per project."),
        Quota("dns_zone_recordsets", 20_000, "Maximum record sets per DNS zone."),
        Quota("dns_zone_records", 20_000, "Maximum records per DNS zone."),
        Quota("dns_recordset_records", 100, "Maximum records per DNS record set."),
        Quota("dns_api_export_size", -1),
    ),
    events=(Events("dns"),),
    periodic=(Every(3600, "dns.contents:follow_options"), Every(3600, "dns.automatic:sync_all")),
    checks=(Check("dns", "dns.reports:issues"),),
    hooks={
        "sync_dns_records": "dns.automatic:sync",
        "release_project": "dns.shares:release_project",
        "carry_over_revocations": "dns.revocations:carry_over",
    },
    agent="dns.agent:DnsAgent",
    grants="dns_share dns_tsig_key",
    plain="dns_recordset dns_task dns_tld dns_zone",
    without_login={"DNS zones": Expiry.REMAINS},
)
