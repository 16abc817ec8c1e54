from uuid import uuid4

from nova0.objects.network.exposed import ExposedPort, ExposedPorts
from nova0.rpcapi.exposure import ExposureHostAPI
from tests.contract.host_example import HostExample
from tests.ports import free_port

PORT = ExposedPort(
    id=str(uuid4()),
    project_id="p",
    host="lab1",
    host_port=free_port(),
    server_id=str(uuid4()),
    server_host=None,
    port=80,
)


class Example(HostExample):
    def exposed_after(self, after):
        return ExposedPorts(ports=(PORT,) if self.answer() else ())

    def notify(self, bus):
        bus.stub(ExposureHostAPI).exposed_changed("lab1")

    def is_applied(self, feature):
        return PORT.id in feature._listeners
