from uuid import uuid4

from nova0.objects.ceph import CephMember, CephPlan, Cluster
from nova0.rpcapi.ceph import CephHostAPI
from tests.contract.host_example import HostExample

KEY = "A" * 38 + "=="
CLUSTER = Cluster(fsid=str(uuid4()), monitor_key=KEY, admin_key=KEY)
MEMBER = CephMember(id=str(uuid4()), host="lab1")


class Example(HostExample):
    """The member has no disk, so nothing starts. tests/faults/test_ceph_addon.py runs the daemons."""

    def ceph_plan(self):
        return CephPlan(cluster=CLUSTER, member=MEMBER) if self.answer() else CephPlan(retired=(MEMBER,))

    def notify(self, bus):
        bus.stub(CephHostAPI).ceph_changed()

    def is_applied(self, feature):
        return "data is missing" in feature.ceph_member_status().error
