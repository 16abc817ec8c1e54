"""Declares the names that a host announces on the LAN."""

from nova0.host.features.specs import FeatureSpec

SPEC = FeatureSpec(
    name="lan_names", noun="LAN names", feature="lan_names.feature:Announcer", files=("lan-names.json*",)
)
