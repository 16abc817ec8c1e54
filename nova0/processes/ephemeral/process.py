"""A controller and simulated hosts in this process, on loopback, with all they keep in one folder."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import gevent
from gevent.lock import RLock

from nova0 import config, log, rpcapi
from nova0.controller.api.application import make_app
from nova0.controller.api.fault_injection import Gate
from nova0.controller.api.http import server
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.identity.attempts import Attempts
from nova0.controller.testing.faults import Faults
from nova0.controller.testing.saved_state import SavedState
from nova0.host.compute.compute_host import ComputeHost, Settings
from nova0.host.operations.delete import delete
from nova0.host.virt.fake import FakeDriver
from nova0.mesh.membership import joining
from nova0.mesh.node import Node
from nova0.mesh.trust import identity
from nova0.processes import node_options
from nova0.processes.controller_process import ControllerProcess
from nova0.processes.host_process import HostProcess

LOOPBACK = "127.0.0.1"
HOST = "fake1"
READY_WITHIN_S = 30.0
LAST_GENERATION = (1 << 62) - 1  # no call that is still on its way has a later one


class EphemeralProcess:
    """Answers from when it is made. Raises PortTaken. It is never stopped: the process ends."""

    def __init__(self, folder: Path, port: int, hosts: int = 1) -> None:
        listener = server.listen(LOOPBACK, port)
        self.url = f"http://{LOOPBACK}:{listener.getsockname()[1]}"
        _configure(folder, self.url)
        (folder / "run").mkdir()
        rpcapi.surfaces()  # whose topics go into the certificate
        identity.create_cluster(node_options.mesh_dir(), HOST)
        process, self._host = ControllerProcess(), HostProcess()
        self._controller, self._resetting = process.controller, RLock()
        services = self._controller.services
        self.faults = Faults()
        self._controller.context.instead_of_step = self.faults.instead_of_step
        self._gate = Gate(make_app(services), self.faults)
        services.testing = self
        server.serve_at([server.Port(listener, self._gate, None)], server.CONNECTIONS_MOST)  # clients share an address
        process.node.settings.usual_door_port = 0  # which is a lasting cloud's
        process.node.start()
        self._controller.start()
        self._machines = [self._host.machine] if self._host.machine else []
        self._starting = [gevent.spawn(self._host.start)]
        self._starting += [gevent.spawn(self._add_host, process.node, f"fake{n}") for n in range(2, hosts + 1)]

    def _add_host(self, controller: Node, name: str) -> None:
        """Join one more simulated host to the cluster, with its own keys and state directory."""
        folder = node_options.state_dir() / name
        (folder / "mesh").mkdir(parents=True)
        settings = replace(self._host.node.settings, state_dir=str(folder / "mesh"), host=name, socket_path="")
        joining.join(settings, joining.mint_token(replace(controller.settings, door_port=controller.door_port)))
        node = Node(settings)
        machine = ComputeHost(
            node, Settings(cluster_id=node.identity.cluster.hex(), state_dir=folder, address=LOOPBACK)
        )
        machine.open()
        for agent in machine.agents():
            node.serve(agent)
        node.start()
        self._machines.append(machine)

    def ready(self) -> None:
        """Wait until a server can be placed. How things stand then is what a reset goes back to."""
        with gevent.Timeout(READY_WITHIN_S, TimeoutError("a host did not connect to the controller")):
            gevent.joinall(self._starting, raise_error=True)
            for machine in self._machines:
                machine.adoption.adopted.wait()
            while len(self._controller.liveness.alive()) < len(self._machines):
                gevent.sleep(0.005)
        self._saved = SavedState(self._controller.store, self._controller.services.state_dir)

    def reset(self) -> None:
        """In a request. Other requests and operations that are under way are ended."""
        controller = self._controller
        self._gate.step_aside()
        with self._resetting, self._gate.closed(), controller.paused():
            for machine in self._machines:
                self._remove_guests(machine)
                for record in machine.volumes.records.all():
                    machine.volumes.delete(record.volume)
            self._saved.restore()
            self.faults.forget()
            controller.services.tokens.forget()
            controller.services.attempts = Attempts()
        for machine in self._machines:
            if machine.exposure.known.ports:
                machine.exposure.known.refresh()

    def _remove_guests(self, machine: ComputeHost) -> None:
        """Also those that the host has not heard of yet: their tombstones refuse what is on its way."""
        assert isinstance(machine.driver, FakeDriver)
        placed = InstanceRow.select(InstanceRow.uuid).where(InstanceRow.deleted_at.is_null())
        # As a write, which comes after those of the requests that were ended.
        uuids = self._controller.store.write(lambda: {row.uuid for row in placed})
        for uuid in uuids | {record.uuid for record in machine.records.all()}:
            machine.driver.stop_failing(uuid)
            delete(machine.guests, uuid, LAST_GENERATION)
        machine.networks.refresh_soon()


def _configure(folder: Path, url: str) -> None:
    """No file is read. What could lead out of the folder or off loopback is set here."""
    options = {
        "state_path": str(folder),
        "store": "",
        "host": HOST,
        "my_ip": LOOPBACK,
        "compute_driver": "fake",
        "network_driver": "none",
        "volume_backends": ["auto"],
        "fake.persist": False,
        "api.public_url": url,
        "mesh.listen": LOOPBACK,
        "mesh.mdns": False,
    }
    conf = config.load([], options, folders=[])
    log.setup(conf.log_level, str(folder / "log"), most_bytes=conf.max_logfile_size_mb << 20, kept=1)
