"""The calls between the Ceph add-on and the hosts."""

from __future__ import annotations

from nova0.mesh.surface import CONTROLLER, HOST, NORMAL, Surface, call, cast
from nova0.objects.ceph import CephMember, CephPlan, ClusterStatus, DiskPath, Inspection, MemberStatus
from nova0.objects.fields import Size


class CephControllerAPI(Surface):
    topic = "conductor"
    served_by = CONTROLLER

    @call(timeout=NORMAL, allow=HOST, repeatable=True)
    def ceph_plan(self) -> CephPlan:  # type: ignore[empty-body]
        """Return the Ceph daemons that the calling host must run, and the disks that it must erase."""


class CephHostAPI(Surface):
    topic = "network"
    served_by = HOST

    @cast(allow=CONTROLLER)
    def ceph_changed(self) -> None:
        """Notify all hosts to call `conductor.ceph_plan` again."""

    @call(timeout=NORMAL, repeatable=True)
    def ceph_inspect(self, disk: DiskPath, size_bytes: Size) -> Inspection:  # type: ignore[empty-body]
        """Check whether this host can store a copy on that disk. Nothing is changed."""

    @call(timeout=NORMAL, repeatable=True)
    def ceph_member_status(self) -> MemberStatus:  # type: ignore[empty-body]
        """Describe this host's Ceph daemons, without a request to Ceph."""

    @call(timeout=NORMAL, repeatable=True)
    def ceph_cluster_status(self) -> ClusterStatus:  # type: ignore[empty-body]
        """Request the state of the whole cluster from Ceph's monitors."""

    @call(timeout=NORMAL, repeatable=True)
    def ceph_configure(self) -> None:
        """Create the pool if it is missing, and complete an upgrade once all daemons run the new release."""

    @call(timeout=NORMAL, repeatable=True, destructive=True)
    def ceph_drain(self, member: CephMember) -> bool:  # type: ignore[empty-body]
        """Start to move a member's data to the other disks, and return whether that is complete."""

    @call(timeout=NORMAL, repeatable=True, destructive=True)
    def ceph_remove(self, member: CephMember) -> None:
        """Remove a member's OSD and monitor from the cluster, unless the pool cannot work without them."""
