from nova0.objects.network.lan_names import LanName, LanPlan
from nova0.rpcapi.lan_names import LanNamesControllerAPI, LanNamesHostAPI
from tests.contract.host_example import HostExample


class Example(HostExample, LanNamesControllerAPI):
    def lan_names(self, held, lost):
        return LanPlan(confirmed=(LanName("web", ("192.0.2.1",)),) if self.answer() else ())

    def notify(self, bus):
        bus.stub(LanNamesHostAPI).lan_names_changed(("lab1",))

    def is_applied(self, feature):
        return bool(feature.names())
