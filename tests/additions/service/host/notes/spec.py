"""Declares the host's part of the notes service."""

from nova0.host.features.specs import FeatureSpec

SPEC = FeatureSpec(
    name="notes",
    noun="notes",
    feature="notes.feature:Notes",
    files=("notes.json",),
    programs=("tail",),
    remove_all="notes.feature:remove_all",
)
