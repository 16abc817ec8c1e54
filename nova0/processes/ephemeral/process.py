"""A controller and simulated hosts in this process, on loopback, with all they keep in one folder."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any

import gevent
from gevent.event import Event
from gevent.lock import RLock

from nova0 import config, log, rpcapi
from nova0.controller.api.application import make_app
from nova0.controller.api.fault_injection import Gate
from nova0.controller.api.http import server
from nova0.controller.auth.attempts import Attempts
from nova0.controller.conductor import kinds
from nova0.controller.testing.faults import Faults
from nova0.controller.testing.saved_state import SavedState
from nova0.mesh.node import Node
from nova0.mesh.trust import identity
from nova0.processes import node_options
from nova0.processes.controller_process import ControllerProcess

if TYPE_CHECKING:
    from nova0.host.compute.compute_host import ComputeHost

LOOPBACK = "127.0.0.1"
HOST = "fake1"
READY_WITHIN_S = 30.0
SEEDING_HEADER = "X-Nova0-Seeding"  # It marks the requests that create the initial resources.


class EphemeralProcess:
    """Answers from when it is made. Raises PortTaken. It is never stopped: the process ends."""

    def __init__(
        self, folder: Path, port: int, hosts: int = 1, listen: str = "", passwords: Mapping[str, str] | None = None
    ) -> None:
        """With `listen`, URLs follow each request's Host header, and clients wait until `ready` has returned."""
        listener = server.listen(listen or LOOPBACK, port, "choose another --port" + " or --listen" * bool(listen))
        address = LOOPBACK if listen in ("", "0.0.0.0") else listen  # noqa: S104 - the user's choice
        self.url = f"http://{address}:{listener.getsockname()[1]}"
        self.follows_host_header, self._is_ready = bool(listen), Event()
        _configure(folder, self.url)
        (folder / "run").mkdir()
        rpcapi.surfaces()  # whose topics go into the certificate
        identity.create_cluster(node_options.mesh_dir(), HOST)
        process = ControllerProcess(test_passwords=passwords)
        self._controller, self._resetting = process.controller, RLock()
        services = self._controller.services
        self.faults = Faults()
        self._controller.context.instead_of_step = self.faults.instead_of_step
        self._gate = Gate(make_app(services), self.faults)
        services.testing = self
        served = server.Port(listener, self._serve_when_ready if listen else self._gate, None)
        server.serve_at([served], server.CONNECTIONS_MOST)  # clients share an address
        process.node.settings.usual_door_port = 0  # which is a lasting cloud's
        process.node.start()
        self._controller.start()
        self._hosts = gevent.spawn(_start_hosts, process.node, hosts)

    def ready(self) -> None:
        """Wait until a server can be placed. How things stand then is what a reset goes back to."""
        with gevent.Timeout(READY_WITHIN_S, TimeoutError("a host did not connect to the controller")):
            self._machines = self._hosts.get()
            while len(self._controller.liveness.alive()) < len(self._machines):
                gevent.sleep(0.005)
        kinds.known()  # Otherwise the database thread could import these modules at the same time as a request.
        self._saved = SavedState(self._controller.store, self._controller.services.state_dir)
        self._is_ready.set()

    def _serve_when_ready(self, environ: dict[str, Any], start_response: Callable[..., Any]) -> Iterable[bytes]:
        """Hold early requests, which would find no keys or image, and whose changes would survive each reset."""
        if f"HTTP_{SEEDING_HEADER.upper().replace('-', '_')}" not in environ:
            self._is_ready.wait()
        return self._gate(environ, start_response)

    def reset(self) -> None:
        """In a request. Other requests and operations that are under way are ended."""
        from nova0.processes.ephemeral import hosts

        controller = self._controller
        self._gate.step_aside()
        with self._resetting, self._gate.closed(), controller.paused():
            for machine in self._machines:
                hosts.clear(machine, controller.store)
            self._saved.restore()
            controller.metrics.clear()
            self.faults.forget()
            controller.services.tokens.forget()
            controller.services.attempts = Attempts()
        for machine in self._machines:
            hosts.close_exposed_ports(machine)


def _start_hosts(controller: Node, count: int) -> list[ComputeHost]:
    gevent.idle()  # The event loop imports the host code while it waits for other work, such as a commit.
    from nova0.processes.ephemeral import hosts

    return hosts.start(controller, count)


def _configure(folder: Path, url: str) -> None:
    """No file is read. What could lead out of the folder or off loopback is set here."""
    options = {
        "state_path": str(folder),
        "store": "",
        "host": HOST,
        "my_ip": LOOPBACK,
        "compute_driver": "fake",
        "api.public_url": url,
        "mesh.listen": LOOPBACK,
        "mesh.mdns": False,
    }
    conf = config.load([], options, folders=[])
    log.setup(conf.log_level, str(folder / "log"), most_bytes=conf.max_logfile_size_mb << 20, kept=1)
