"""Declares the name server of a host."""

from nova0.host.features.specs import FeatureSpec

SPEC = FeatureSpec(
    name="dns",
    noun="DNS zones",
    feature="dns.feature:DnsZones",
    files=("dns",),
    programs=("knotd",),
    remove_all="dns.state:remove_all",
    ports="dns.name_server:ports",
)
