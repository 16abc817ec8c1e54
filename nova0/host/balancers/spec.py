"""Declares the load balancers of a host. Their files are in /run, because they contain private keys."""

from nova0.host.features.specs import FeatureSpec

SPEC = FeatureSpec(
    name="balancers",
    noun="load balancers",
    feature="balancers.feature:Balancers",
    programs=("haproxy",),
    remove_all="balancers.inventory:remove_all",
)
