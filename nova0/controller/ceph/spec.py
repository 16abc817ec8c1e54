"""Declares the Ceph add-on. Its routes are part of `api.addons`."""

from nova0.controller.specs.model import Check, ServiceSpec

SPEC = ServiceSpec(
    name="ceph",
    layer=65,
    loaded_for=("ceph_cluster",),
    tables=("ceph.tables",),
    checks=(Check("ceph_addon", "ceph.status:issues", concerns_servers=True),),
    agent="ceph.agent:CephAgent",
    outlive_hosts=("ceph_member",),
    plain="ceph_cluster ceph_member",
)
