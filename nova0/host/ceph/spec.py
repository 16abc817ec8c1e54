"""Declares a host's part of the Ceph add-on."""

from nova0.host.features.specs import FeatureSpec

SPEC = FeatureSpec(
    name="ceph",
    noun="Ceph daemons",
    feature="ceph.feature:Ceph",
    files=("ceph",),
    remove_all="ceph.layout:stop_all",
    ports="ceph.layout:ports",
)
