from uuid import uuid4

from nova0.objects.network.balancers import BalancerView
from nova0.rpcapi.balancers import BalancerHostAPI
from tests.contract.host_example import HostExample

VIEW = BalancerView(id=str(uuid4()), revision=1, port_ids=(str(uuid4()),), vips=("10.0.0.9",))


class Example(HostExample):
    is_saved = False  # tests/vm/test_balancers.py adopts a real one.

    def balancer_revisions(self):
        return {VIEW.id: VIEW.revision} if self.answer() else {}

    def balancer(self, balancer_id):
        return VIEW

    def notify(self, bus):
        bus.stub(BalancerHostAPI).balancers_changed("lab1")

    def is_applied(self, feature):
        return VIEW.id in feature._states
