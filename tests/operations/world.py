"""A controller and three hosts with the fake driver in this process. Each can be killed at any commit or call, and
calls go through a proxy that cuts and delays them. Pauses are cut to a few hundredths."""

from __future__ import annotations

import errno
import itertools
import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import Any

import gevent
import pytest
from gevent.event import Event
from gevent.lock import RLock
from nova0.agents.conductor import ConductorAgent
from nova0.agents.images import ImagesAgent

from nova0.config import CONF
from nova0.controller.api.application import make_app
from nova0.controller.api.http.server import serve
from nova0.controller.assembly import Controller
from nova0.controller.compute import flavors
from nova0.controller.compute.operations import boot, live_migrate, rebuild, swap_volume
from nova0.controller.conductor import base, engine, execution
from nova0.controller.db.compute_tables import HostRow
from nova0.controller.db.sql import leases
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import StoreUnavailable, Topic
from nova0.controller.hosts import retry
from nova0.controller.identity.bootstrap import bootstrap
from nova0.controller.volume.operations import migrate
from nova0.host.disk import file_server, shared_storage
from nova0.host.guests import lease, records
from nova0.host.operations import adopt, disks, incoming, interfaces, outgoing, prepare, start, volumes
from nova0.host.operations import delete as host_delete
from nova0.host.virt.fake import FakeDriver
from nova0.mesh.errors import CallTimeout, MeshError, StreamBroken, Unreachable
from nova0.objects.instance import Instance
from nova0.system import atomic_file
from tests import stores
from tests.api.served import PASSWORD, Cloud, Http
from tests.local_net import LocalBus, LocalNet
from tests.operations.client import HOST, Client
from tests.registered_images import register_file
from tests.unit.host.lab import kill_host, start_host
from tests.waiting import wait_until

HOSTS = ("lab1", "lab2", "lab3")
CONTROLLER = "ctl"
# The scripted tests repeat each operation hundreds of times. The simulation runs with the production values.
SHORTER = (
    (engine, "LOOK_S", 0.02), (execution, "UNDO_PAUSE_S", 0.01), (base, "ASK_AGAIN_S", 0.01),
    (retry.UNKNOWN_RESULT, "pause_s", 0.02), (retry.DELETION, "pause_s", 0.02), (adopt, "RETRY_S", (0.02, 0.1)),
    (retry.TRANSFER, "pause_s", 0.01), (retry.TRANSFER, "max_attempts", 3),
    (live_migrate, "QUEUED_S", 0.02), (live_migrate, "PASSING_ON_S", 0.0),
    (live_migrate, "RESTART_S", 0.1), (outgoing, "WATCH_S", 0.05),
    (boot, "VOLUMES_LOOK_S", 0.02), (rebuild, "VOLUMES_LOOK_S", 0.02),
    (swap_volume, "LOOK_S", 0.0), (migrate, "SWAP_LOOK_S", 0.02),
)  # fmt: skip


class World(Client):
    """`on_point(moment, what, host)` is called at each `commit` of the conductor, `before` and `after` each of its
    calls to a host, and `within` at a host's crash points. `cut`, `slow` (seconds) and `full` are by machine;
    those `apart` reach no other host, and `on_bytes` is called for each message of a migration's streams."""

    marks_disks = True

    def __init__(self, folder: Path, patch: pytest.MonkeyPatch, sharing: tuple[str, ...] = ()) -> None:
        super().__init__()
        self.sharing, self.shared = sharing, folder / "shared"
        self.shared.mkdir()
        self.controller_dir, self.host_dirs = folder, {name: folder / name for name in HOSTS}
        self.net, self.store = LocalNet(timers=False), stores.open_store(folder / "store.sqlite")
        self.on_point: Callable[[str, str, str], None] = lambda *point: None
        self.cut, self.full, self.slow, self.late = set[str](), set[str](), dict[str, float](), gevent.pool.Group()
        self.apart: set[str] = set()
        self.on_bytes: Callable[[str, Any], None] = lambda purpose, message: None
        self.machines: dict[str, Any] = {}
        self.crashes = gevent.pool.Group()
        self.services: Any = None
        self._committing: set[Event] = set()
        self._runs, self._starting = itertools.count(), RLock()
        self._instrument(patch)
        bootstrap(self.store, PASSWORD)
        self.store.write(flavors.seed_flavors)
        for name in (CONTROLLER, *HOSTS):
            self.start(name)
        self._server = serve(make_app(self.services), "127.0.0.1", 0)
        self.url = self.services.public_url = f"http://127.0.0.1:{self._server.port}"
        self.users = Cloud(self.url, self.conductor, self.net, Http(self.url))
        admin = self.users.as_user("admin", "demo")
        self.session, self.project = admin.session, admin.project_id
        self.session.headers["X-Auth-Token"] = admin.token
        self.image = self.new_image()
        self.network = admin.post("/network/v2.0/networks", {"network": {"name": "n"}}).json()["network"]["id"]
        admin.post(
            "/network/v2.0/subnets", {"subnet": {"network_id": self.network, "ip_version": 4, "cidr": "10.9.0.0/22"}}
        )
        self.heal()

    def new_image(self, **properties: str) -> str:
        file = self.controller_dir / "bytes"
        file.write_bytes(bytes(512))
        return register_file(
            self.store, self.controller_dir, name="i", path=file, disk_format="raw", properties=properties
        )

    def close(self) -> None:
        self._server.stop(within_s=0)
        self.late.kill()
        for name in list(self.machines):
            self.kill(name)
        self.store.close()

    def start(self, name: str) -> None:
        if name != CONTROLLER:
            with self._starting:  # options are the process's
                CONF.set_override("shared_storage_path", str(self.shared) if name in self.sharing else None)
                try:
                    self.machines[name] = start_host(self.net, name, self.host_dirs[name])
                finally:
                    CONF.clear_override("shared_storage_path")
            return
        bus = self.net.bus(name, "controller", ("controller",))
        made = Controller(
            self.store,
            bus,
            state_dir=self.controller_dir,
            cluster_id="c1",
            public_url="",
            owner=f"ctl#{next(self._runs)}",
        )
        self.machines[name], self.conductor = made, ConductorAgent(made)
        self.services = self.services or made.services  # the API lives on, as its workers would for a moment
        self.services.hosts, self.services.guests = made.services.hosts, made.services.guests
        self.services.usage = made.services.usage
        bus.serve(self.conductor)
        bus.serve(ImagesAgent(made))
        bus.start()
        made.start()

    def kill(self, name: str) -> None:
        machine = self.machines.pop(name)
        if name != CONTROLLER:
            kill_host(machine)
            return
        for subscribers in self.store._subscribers.values():
            subscribers.clear()
        gevent.killall([machine.engine._looking, *machine.engine._pool])
        self.net.kill(machine.bus)
        machine.stop(timeout_s=0)

    def crash(self, name: str, returns: bool) -> None:
        """Also from a greenlet that dies of it."""
        self.crashes.spawn(lambda: (self.kill(name), returns and self.start(name))).get()

    def stop_watching(self) -> None:
        """Wait until `on_point` has been called for every commit in progress, and then reset it."""
        gevent.wait(list(self._committing))  # A query can see a commit before `store.write` returns.
        self.on_point = lambda *point: None

    def heal(self) -> None:
        """Every fault is over."""
        self.crashes.join(raise_error=True)
        for faults in (self.cut, self.slow, self.full, self.apart):
            faults.clear()
        for name in (CONTROLLER, *HOSTS):
            if name not in self.machines:
                self.start(name)
        self.late.join()
        for name in HOSTS:
            assert self.machines[name].adoption.adopted.wait(60)

    def only(self, *hosts: str) -> None:
        """Disable all others."""
        self.store.write(lambda: HostRow.update(disabled=HostRow.host.not_in(hosts), forced_down=False).execute())
        self.store.publish(Topic.HOSTS)

    @contextmanager
    def held(self, call: str, moment: str = "before") -> Iterator[Callable[[], Any]]:
        """The conductor stands still at its first such call until the block ends. Yields what waits until it does."""
        reached, go = Event(), Event()

        def on_point(*point: str) -> None:
            if point[:2] == (moment, call) and not reached.is_set():
                reached.set()
                go.wait()

        self.on_point = on_point
        try:
            yield lambda: wait_until(reached.is_set, call)
        finally:
            go.set()

    def record(self, server: str) -> Instance:
        """What its host knows of it."""
        return self.machines[self.show(server)[HOST]].records.get(server).instance

    def refused(self, server: str, action: str, body: Any, status: int, words: str) -> None:
        """With nothing changed."""
        before, asked = self.rested(server), self.act(server, action, body)
        assert asked.status == status and words in json.dumps(asked.body), asked
        assert self.rested(server) | {"updated": 0} == before | {"updated": 0}

    def later(self, seconds: float) -> None:
        """Move the store's steady clock on. The clients' tokens are renewed."""
        self.store.clock._base += seconds
        if seconds > 600:
            self.log_in()

    def log_in(self) -> None:
        self.users._kept.clear()
        self.session.headers["X-Auth-Token"] = self.users.as_user("admin", "demo").token

    def compare(self) -> None:
        for name in HOSTS:
            self.machines[name].tell(partial(adopt.reconcile, self.machines[name].guests))
        self.conductor.close_volume_exports()

    def sql(self, statement: str, *values: Any) -> list[Any]:
        return self.store.read(lambda: DATABASE.rows(statement, values))

    def taps(self, host: str) -> set[str]:
        return set(self.machines[host].guests.inventory()["taps"])

    def connectors(self, host: str) -> set[str]:
        return set(self.machines[host].connectors.connected())

    def exports(self) -> list[tuple[str, str]]:
        pools = [one for name in HOSTS if name in self.machines for one in self.machines[name].volumes.drivers.values()]
        return [(id, export.host) for pool in pools for id, one in pool.volumes.items() for export in one.exports]

    def _instrument(self, patch: pytest.MonkeyPatch) -> None:
        for module, name, value in SHORTER:
            patch.setattr(module, name, value)
        for module in (
            records,
            disks,
            host_delete,
            shared_storage,
            file_server,
            lease,
        ):  # a thread would write on after its host was killed
            patch.setattr(module, "offload", lambda function, *args, **named: function(*args, **named))
        for module in (prepare, start, disks, interfaces, incoming, outgoing, host_delete, volumes):
            patch.setattr(module, "crash_point", self._within)

        def around(owner: Any, name: str, wrapper: Callable[..., Any]) -> None:
            real = getattr(owner, name)
            patch.setattr(owner, name, lambda *args, **named: wrapper(real, *args, **named))

        around(self.store, "write", self._commit)
        around(LocalBus, "_send_call", self._call)
        around(LocalBus, "open_stream", self._stream)
        around(FakeDriver, "start", self._started)
        around(FakeDriver, "unpause", self._started)
        around(prepare, "prepare", self._prepared)
        around(atomic_file, "writing", self._written)
        around(atomic_file, "append", self._written)

    def _in_conductor(self) -> bool:
        controller, me = self.machines.get(CONTROLLER), gevent.getcurrent()
        return controller is not None and (me in controller.engine._pool or me is controller.engine._looking)

    def _commit(self, write: Callable[..., Any], closure: Any) -> Any:
        if CONTROLLER in self.full:
            raise StoreUnavailable("its disk is full", "free space")
        self._committing.add(reported := Event())
        try:
            value = write(closure)
            if getattr(closure, "func", None) is leases.take:  # only at a scheduler's first choice
                return value
            if self._in_conductor() or getattr(closure, "__module__", "").endswith("start_permission"):
                self.on_point("commit", "", CONTROLLER)
            return value
        finally:
            self._committing.remove(reported)
            reported.set()

    def _within(self, name: str) -> None:
        for host, machine in list(self.machines.items()):
            sending = [one.sending for one in machine.guests.outgoing.values()] if host != CONTROLLER else []
            if gevent.getcurrent() in (*machine.bus._greenlets, *machine.bus.streams._handlers, *sending):
                self.on_point("within", name, host)

    def _call(self, send: Callable[..., Any], bus: LocalBus, stub: Any, codec: Any, body: bytes) -> Any:
        host = stub.host if bus.host == CONTROLLER else bus.host
        if codec.row.name == "vote":
            if {bus.host, stub.host} & self.apart:
                raise Unreachable(f"{bus.host} and {stub.host} are apart")
            return send(bus, stub, codec, body)
        watched, machine = self._in_conductor(), self.machines.get(host)
        if watched:
            self.on_point("before", codec.row.name, host)
        if host in self.cut:
            raise Unreachable(f"{host} is cut off")
        if host in self.slow:
            self.late.spawn(_late, self.slow[host], partial(send, bus, stub, codec, body))
            raise CallTimeout(f"{host} is slow")
        # The real mesh resends a call to a restarted host (C12). The conductor's steps must also cope with a timeout.
        survives_restart = codec.row.repeatable and bus.host == CONTROLLER and not watched
        try:
            answer = send(bus, stub, codec, body)
        except CallTimeout:
            self.crashes.join()  # one that is back at once is back before it is called down
            if survives_restart and self.machines.get(host, machine) is not machine:
                return self._call(send, bus, stub, codec, body)
            raise
        if watched:
            self.on_point("after", codec.row.name, host)
        if host in self.cut or (self.machines.get(host) is not machine and not survives_restart):
            raise CallTimeout(f"the answer of {host} was lost")
        return answer

    def _stream(self, open_stream: Callable[..., Any], bus: LocalBus, ticket: Any, **how: Any) -> Any:
        """A cut between two hosts breaks a stream at the next bytes that would cross it."""
        stream, ends = open_stream(bus, ticket, **how), {bus.host, ticket.node.partition("/")[0]}
        if ticket.purpose.startswith("migration"):
            pair = (stream, stream._carrier.other)

            def crossing(received: Callable[..., None], message: Any) -> None:
                self.on_bytes(ticket.purpose, message)
                if ends & self.apart:
                    for end in pair:
                        end.broken(StreamBroken(f"{end}: cut"))
                else:
                    received(message)

            for end in pair:
                end.received = partial(crossing, end.received)
        return stream

    def _started(self, start_guest: Callable[..., Any], driver: FakeDriver, uuid: str) -> None:
        was_on = self.guests(driver.host).get(uuid, {}).get("power") in (1, 3)
        start_guest(driver, uuid)
        guests = {host: self.guests(host).get(uuid, {}) for host in HOSTS if host not in self.fenced}
        running = [host for host, one in guests.items() if one.get("power") in (1, 3) and one["migration"] != "held"]
        if len(running) > 1:
            self.violations.append(f"{uuid} runs on {running}")
        # Only at a start: pretended connectors end with their agent, under a guest that goes on.
        record = self.machines[driver.host].guests.records.get(uuid)
        shared = {one.attachment_id: one.connector_id for one in record.instance.volumes} if record else {}
        needed = {shared.get(id, id) for id in driver.volumes().attached(uuid)}
        if not was_on and not needed <= self.connectors(driver.host):
            self.violations.append(f"{uuid} runs on {driver.host} without a way to its volumes")

    def _prepared(self, make: Callable[..., Any], guests: Any, instance: Instance, *more: Any) -> Any:
        found = make(guests, instance, *more)
        if not instance.root_volume:
            guests.disk(instance.uuid, instance.disk).write_text(f"{instance.uuid} {instance.name}")
        return found

    def _written(self, write: Callable[..., Any], path: Path, *args: Any, **named: Any) -> Any:
        if path.name != "fake-guests.json" and self.full.intersection(path.parts):
            raise OSError(errno.ENOSPC, "No space left on device")
        return write(path, *args, **named)


def _late(seconds: float, call: Callable[[], Any]) -> None:
    gevent.sleep(seconds)
    with suppress(MeshError):
        call()
