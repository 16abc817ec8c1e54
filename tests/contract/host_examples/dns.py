from uuid import uuid4

from nova0.objects.network.dns import DnsPlan, Zone, ZoneFile, ZoneVersion
from nova0.rpcapi.dns import DnsHostAPI
from tests.contract.host_example import HostExample

ZONE = Zone(str(uuid4()), "lab.example.", "p", ZoneVersion(1, 1))


class Example(HostExample):
    is_saved = False  # tests/vm/test_dns_cloud.py adopts a real Knot.

    def dns_plan(self):
        return DnsPlan((ZONE,), is_server=True) if self.answer() else DnsPlan()

    def dns_zone_file(self, zone_id):
        return ZoneFile(ZONE.version, b"")

    def notify(self, bus):
        bus.stub(DnsHostAPI).dns_changed(True)

    def is_applied(self, feature):
        return ZONE.name in feature._name_server().versions
