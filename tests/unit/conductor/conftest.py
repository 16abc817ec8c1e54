"""A controller on an in-process bus, and hosts that do as they are told, or fail as the test says."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any

import pytest
from gevent.lock import RLock
from nova0.agents.conductor import ConductorAgent

from nova0.controller.assembly import Controller
from nova0.controller.conductor import engine, instance_actions
from nova0.controller.context import RequestContext
from nova0.controller.db.base_table import new_id
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.hosts import retry
from nova0.mesh.errors import CallTimeout, Unreachable
from nova0.objects.errors import InstanceNotFound, StartRefused
from nova0.objects.flavor import Flavor
from nova0.objects.host import GuestInfo, HostState
from nova0.objects.instance import Instance
from nova0.objects.network.topology import NetworkPiece
from nova0.objects.server_spec import ServerSpec
from nova0.objects.states import PowerState, TaskState, VmState
from nova0.rpcapi.compute import ComputeAPI
from nova0.rpcapi.conductor import ConductorAPI
from tests import stores
from tests.local_net import LocalBus, LocalNet
from tests.waiting import wait_until

TINY = Flavor(flavor_id="1", name="m1.tiny", vcpus=1, memory_mb=512, root_gb=1)


class ScriptedHost(ComputeAPI):
    """A compute agent without a machine: remembers what was asked; `script[method]` may raise or block.
    One call at a time for each server, as a real host works."""

    def __init__(self, net: LocalNet, name: str, memory_mb: int = 8192, vcpus: int = 4) -> None:
        self.name, self.memory_mb, self.vcpus = name, memory_mb, vcpus
        self.bus = net.bus(name, "host", ("host",))
        self.guests_here: dict[str, PowerState] = {}
        self.asked: list[tuple[str, str]] = []
        self.script: dict[str, Callable[..., Any]] = {}
        self.locks: dict[str, RLock] = {}
        self.bus.serve(self)
        self.bus.start()

    def join(self) -> ScriptedHost:
        self.bus.stub(ConductorAPI).report(self.host_state())
        return self

    def _do(self, method: str, uuid: str, *args: Any) -> None:
        self.asked.append((method, uuid))
        if method in self.script:
            self.script[method](uuid, *args)

    def _info(self, uuid: str) -> GuestInfo:
        if uuid not in self.guests_here:
            raise InstanceNotFound(f"{self.name}: no guest {uuid}")
        return GuestInfo(uuid=uuid, generation=1, power_state=self.guests_here[uuid])

    def _alone(self, uuid: str) -> RLock:
        return self.locks.setdefault(uuid, RLock())

    def prepare(self, instance: Instance, networks: list[NetworkPiece], and_start: bool = False) -> GuestInfo:
        with self._alone(instance.uuid):
            self._do("prepare", instance.uuid)
            self.guests_here.setdefault(instance.uuid, PowerState.SHUTDOWN)
            return self._start(instance.uuid, instance.generation) if and_start else self._info(instance.uuid)

    def start(self, uuid: str, generation: int) -> GuestInfo:
        with self._alone(uuid):
            return self._start(uuid, generation)

    def _start(self, uuid: str, generation: int) -> GuestInfo:
        self._do("start", uuid, generation)
        if self._info(uuid).power_state == PowerState.RUNNING:
            return self._info(uuid)
        try:
            self.bus.stub(ConductorAPI).may_start(uuid, generation)
        except (CallTimeout, Unreachable) as error:
            raise StartRefused(f"{self.name}: no permission: {error}", unanswered=True) from error
        self._do("start_permitted", uuid, generation)
        self.guests_here[uuid] = PowerState.RUNNING
        return self._info(uuid)

    def stop(self, uuid: str, generation: int, shutdown_timeout_s: float) -> GuestInfo:
        self._do("stop", uuid)
        self._info(uuid)
        self.guests_here[uuid] = PowerState.SHUTDOWN
        return self._info(uuid)

    def reboot(self, uuid: str, generation: int, hard: bool) -> GuestInfo:
        self._do("reboot", uuid)
        self.guests_here[uuid] = PowerState.RUNNING
        return self._info(uuid)

    def pause(self, uuid: str, generation: int) -> GuestInfo:
        self._do("pause", uuid)
        self.guests_here[uuid] = PowerState.PAUSED
        return self._info(uuid)

    def unpause(self, uuid: str, generation: int) -> GuestInfo:
        self._do("unpause", uuid)
        self.guests_here[uuid] = PowerState.RUNNING
        return self._info(uuid)

    def delete(self, uuid: str, generation: int) -> None:
        with self._alone(uuid):
            self._do("delete", uuid, generation)
            self.guests_here.pop(uuid, None)

    def inspect(self, uuid: str) -> GuestInfo | None:
        return self._info(uuid) if uuid in self.guests_here else None

    def guests(self) -> list[GuestInfo]:
        return [self._info(uuid) for uuid in self.guests_here]

    def inventory(self) -> dict[str, list[str]]:
        return {"guests": list(self.guests_here)}

    def host_state(self) -> HostState:
        return HostState(
            host=self.name,
            hypervisor_hostname=self.name,
            hypervisor_type="fake",
            hypervisor_version=1,
            virt_type="fake",
            arch="x86_64",
            vcpus=self.vcpus,
            memory_mb=self.memory_mb,
            disk_gb=100,
        )

    def console_log(self, uuid: str, most_bytes: int) -> bytes:
        return b"login:"

    def update_metadata(self, instance: Instance) -> None:
        self._do("update_metadata", instance.uuid)


class Cloud:
    """A controller under test, with what a test asks of it most."""

    def __init__(self, tmp_path: Any) -> None:
        self.tmp_path = tmp_path
        self.net = LocalNet(timers=False)
        self.store = stores.open_store(tmp_path / "store.sqlite")
        self.runs = 0
        self.open()

    def open(self) -> None:
        """A controller process starts."""
        self.runs += 1
        self.bus: LocalBus = self.net.bus("ctl", "controller", ("controller",))
        self.controller = Controller(
            self.store,
            self.bus,
            state_dir=self.tmp_path,
            cluster_id="c1",
            public_url="http://127.0.0.1:0",
            owner=f"ctl#{self.runs}",
        )
        self.bus.serve(ConductorAgent(self.controller))
        self.bus.start()
        self.controller.start()

    def crash(self) -> None:
        """It ends as kill -9 would end it: nothing is said, nothing is finished."""
        self.controller.engine._looking.kill()
        self.controller.engine._pool.kill()
        self.controller.networks.stop()
        self.controller.agents["network"].stop()
        self.controller.upkeep.stop()
        self.controller.image_cleaner.stop()
        self.controller.metrics.stop()
        self.controller.publisher.stop()
        self.controller.cells.stop()
        self.controller._shutdowns.stop()
        self.net.kill(self.bus)

    def close(self) -> None:
        self.crash()
        self.store.close()

    def host(self, name: str, **size: int) -> ScriptedHost:
        return ScriptedHost(self.net, name, **size).join()

    def context(self) -> RequestContext:
        return RequestContext(request_id=f"req-{new_id()}", user_id="u", project_id="p", roles=frozenset({"member"}))

    def boot(self, flavor: Flavor = TINY, **values: Any) -> str:
        """What POST /servers writes, with these columns or parts of the spec; returns the uuid."""
        asked = {name: value for name, value in values.items() if name in ServerSpec.__struct_fields__}
        columns = {name: value for name, value in values.items() if name not in asked}

        def closure() -> str:
            row = InstanceRow.create(
                name="s",
                hostname="s",
                project_id="p",
                user_id="u",
                vm_state=VmState.BUILDING,
                task_state=TaskState.SCHEDULING,
                spec=ServerSpec(flavor=flavor, requested_networks="none", **asked),
                reservation_id="r-1",
                **columns,
            )
            instance_actions.begin("boot", row.uuid, self.context())
            return row.uuid

        return self.store.write(closure)

    def ask(self, kind: str, uuid: str, data: dict[str, Any] | None = None) -> None:
        at_once = kind == "delete" or bool(data and data.get("hard"))
        self.store.write(lambda: instance_actions.begin(kind, uuid, self.context(), data, supersedes=at_once) and None)

    def row(self, uuid: str) -> InstanceRow:
        return self.store.read(lambda: InstanceRow.get(InstanceRow.uuid == uuid))

    def settled(self, uuid: str, timeout_s: float = 20.0) -> InstanceRow:
        """The row once nothing is being done to it."""
        return wait_until(lambda: row if (row := self.row(uuid)).task_state is None else None, timeout_s=3 * timeout_s)


@pytest.fixture(autouse=True)
def looks_often(monkeypatch: pytest.MonkeyPatch) -> None:
    for module, name in ((retry.UNKNOWN_RESULT, "pause_s"), (retry.DELETION, "pause_s"), (engine, "LOOK_S")):
        monkeypatch.setattr(module, name, 0.2)


@pytest.fixture
def cloud(tmp_path: Any) -> Iterator[Cloud]:
    made = Cloud(tmp_path)
    yield made
    made.close()
