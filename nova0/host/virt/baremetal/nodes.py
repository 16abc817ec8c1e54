"""The nodes of one agent and their states: available, deploying, active, wiping, and then available or quarantined."""

from __future__ import annotations

import logging
import time
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

import gevent
from gevent.lock import RLock
from gevent.pool import Group
from msgspec.structs import replace

from nova0.config import CONF
from nova0.host.virt.baremetal.machine import Facts, Machine, MachineError
from nova0.host.virt.baremetal.records import Node, Records
from nova0.objects.errors import DriverError, NoSpace
from nova0.objects.host import MOST, Trouble
from nova0.objects.nodes import Enrolment, NodeInfo, NodeState

LOG = logging.getLogger(__name__)
_IN_USE = (NodeState.DEPLOYING, NodeState.ACTIVE)


class Nodes:
    """A node's lock is held for each action on its machine, including a whole deploy or wipe.

    `on_capacity` is called when the number of usable nodes may have changed, and `on_power` when an active node was
    switched on or off. The methods raise DriverError.
    """

    def __init__(
        self,
        host: str,
        directory: Path,
        connect: Callable[[Enrolment], Machine],
        on_capacity: Callable[[], None],
        on_power: Callable[[Node], None],
    ) -> None:
        self._host, self._records, self._connect = host, Records(host, directory), connect
        self._on_capacity, self._on_power = on_capacity, on_power
        self._nodes = {node.name: node for node in self._records.load()}
        self._locks: defaultdict[str, RLock] = defaultdict(RLock)
        self._enrolling = RLock()
        self._unreachable: dict[str, str] = {}  # It has the error of each node whose last poll failed.
        self._polled_at: dict[str, float] = {}
        self._tasks: dict[str, gevent.Greenlet] = {}  # A node has at most one poll or wipe in the background.
        self._group = Group()

    def close(self) -> None:
        """Stop the background work. An interrupted wipe starts again when the agent does."""
        self._group.kill()

    def all(self) -> list[Node]:
        return list(self._nodes.values())

    def of_server(self, uuid: str) -> Node | None:
        return next((node for node in self._nodes.values() if node.server == uuid), None)

    def usable(self) -> list[Node]:
        """Return the nodes that the scheduler may count: those with a server, and those that can take one."""
        return [node for node in self._nodes.values() if node.state in _IN_USE or self._is_free(node)]

    def troubles(self) -> list[Trouble]:
        found = []
        for name, node in self._nodes.items():
            if node.state is NodeState.QUARANTINED:
                what = f"node {name} is quarantined because its wipe failed: {node.wipe_error}"
                found.append(
                    Trouble(
                        what=what, remedy=f"fix the cause, then run `nova0 node wipe {name}`", key=f"quarantined {name}"
                    )
                )
            elif name in self._unreachable:
                what = f"the power state of node {name} is unknown: {self._unreachable[name]}"
                remedy = (
                    f"check the connection, or update its address and credentials with "
                    f"`nova0 node add {name} URL --class CLASS`"
                )
                found.append(Trouble(what=what, remedy=remedy, server=node.server or "", key=f"power state {name}"))
        return found

    # The administrator's commands

    def describe(self) -> list[NodeInfo]:
        return [self._info(self._nodes[name]) for name in sorted(self._nodes)]

    def add(self, enrolment: Enrolment) -> NodeInfo:
        """Enrol a machine, or update the settings of an enrolled one. The machine is only read."""
        name = enrolment.name
        with self._enrolling:
            node = self._nodes.get(name)
            if node is not None:
                self._refuse_busy(node)
            elif len(self._nodes) >= MOST:
                raise DriverError(f"{self._host}: an agent can have at most {MOST} nodes: use another agent")
            try:
                machine = self._connect(enrolment)
                facts, powered_on = machine.identify(is_new=node is None), machine.is_on()
                enrolment = replace(enrolment, mac=self._check_identity(enrolment, facts))
            except MachineError as error:
                raise DriverError(f"{self._host}: cannot enrol node {name}: {error}") from None
            if node is None:
                node = Node(enrolment=enrolment, facts=facts, powered_on=powered_on)
                self._records.save(node)
                self._nodes[name] = node
            else:
                with self._locks[name]:
                    if node.server and node.enrolment.resource_class != enrolment.resource_class:
                        raise DriverError(f"{self._host}: node {name} is in use, so its class cannot change")
                    self.update(node, enrolment=enrolment, facts=facts)
            self._unreachable.pop(name, None)
        self._on_capacity()
        return self._info(node)

    def remove(self, name: str, force: bool) -> None:
        """Forget a node without touching the machine. Only an available node can be removed without `force`."""
        with self._enrolling:
            node = self._named(name)
            if node.state is NodeState.DEPLOYING:
                self._refuse_busy(node)
            if node.state is not NodeState.AVAILABLE and not force:
                raise DriverError(
                    f"{self._host}: node {name} is {node.state}, so its disks may hold a tenant's data: "
                    "wait until it is available, or use --force"
                )
            del self._nodes[name]  # No server can claim the node from here on.
            if task := self._tasks.pop(name, None):
                task.kill()
            with self._locks[name]:
                try:
                    self._records.delete(node)
                except DriverError:
                    self._nodes[name] = node
                    raise
            self._unreachable.pop(name, None)
        self._on_capacity()

    def wipe(self, name: str) -> NodeInfo:
        """Start to wipe a node that has no server. The wipe accepts however many disks the machine has now."""
        node = self._named(name)
        if node.state is not NodeState.WIPING:
            self._refuse_busy(node)
            with self._locks[name]:
                if node.server:
                    raise DriverError(f"{self._host}: node {name} runs server {node.server}: delete the server instead")
                self.release(node, disks=0)
            self.tend()
        return self._info(node)

    # The driver's actions

    def claim(self, uuid: str, resource_class: str) -> Node:
        """Assign a free node to a server. Raise NoSpace if there is none."""
        for node in self.all():
            if node.enrolment.resource_class == resource_class and self._is_free(node):
                with self._locks[node.name]:
                    if self._is_free(node):
                        self.update(node, state=NodeState.DEPLOYING, server=uuid)
                        return node
        raise NoSpace(f"{self._host}: no node of class {resource_class} is available: see `nova0 node list`")

    def release(self, node: Node, **changes: Any) -> None:
        """Take a node from its server and queue its wipe. The controller is informed before it can reuse the claim."""
        self.update(node, state=NodeState.WIPING, server=None, generation=0, wipe_error="", **changes)
        self._on_capacity()

    def update(self, node: Node, **changes: Any) -> None:
        """Change a node on disk, and then in memory."""
        with self._locks[node.name]:
            if self._nodes.get(node.name) is not node:
                raise DriverError(f"{self._host}: node {node.name} was removed")
            self._records.save(replace(node, **changes))
            for name, value in changes.items():
                setattr(node, name, value)

    @contextmanager
    def machine(self, node: Node, action: str) -> Iterator[Machine]:
        """Lock a node and yield its machine. A MachineError becomes a DriverError that names the action."""
        with self._locks[node.name]:
            try:
                yield self._connect(node.enrolment)
            except MachineError as error:
                raise DriverError(f"{self._host}: {action} node {node.name} failed: {error}") from None

    def note_power(self, node: Node, powered_on: bool) -> None:
        if node.powered_on != powered_on:
            self.update(node, powered_on=powered_on)
            if node.state is NodeState.ACTIVE:
                self._on_power(node)

    def poll(self, node: Node) -> None:
        """Read a node's power state. If that fails, the last known state stays and a health issue is reported."""
        with self._locks[node.name]:
            try:
                powered_on = self._connect(node.enrolment).is_on()
            except MachineError as error:
                self._unreachable[node.name] = str(error)
            else:
                self._unreachable.pop(node.name, None)
                self.note_power(node, powered_on)
            finally:
                self._polled_at[node.name] = time.monotonic()

    def tend(self) -> None:
        """Start the wipes and the polls that are due, in the background."""
        due = time.monotonic() - CONF.baremetal.power_poll_interval_s
        for name, node in self._nodes.items():
            if name in self._tasks and not self._tasks[name].dead:
                continue
            if node.state is NodeState.WIPING:
                self._tasks[name] = self._group.spawn(self._run, self._wipe, node)
            elif node.state is not NodeState.DEPLOYING and self._polled_at.get(name, due) <= due:
                self._tasks[name] = self._group.spawn(self._run, self.poll, node)

    def _run(self, task: Callable[[Node], None], node: Node) -> None:
        try:
            task(node)
        except DriverError as error:  # The record was not saved, so `tend` runs the task again.
            LOG.error("%s", error.message)

    def _wipe(self, node: Node) -> None:
        with self._locks[node.name]:
            machine = self._connect(node.enrolment)
            try:
                machine.wipe(node.disks)
            except Exception as error:  # noqa: BLE001 - no kind of failure may leave the node usable
                reason = str(machine.error(str(error)))
                LOG.error("%s: node %s is quarantined because its wipe failed: %s", self._host, node.name, reason)
                self.update(node, state=NodeState.QUARANTINED, wipe_error=reason)
                with suppress(MachineError):
                    self.note_power(node, machine.is_on())
            else:
                LOG.info("%s: node %s was wiped", self._host, node.name)
                self._unreachable.pop(node.name, None)
                self.update(node, state=NodeState.AVAILABLE, powered_on=False)
        self._on_capacity()

    def _check_identity(self, enrolment: Enrolment, facts: Facts) -> str:
        """Return the MAC address to use. Two names for one machine would let one tenant's wipe erase another."""
        given = (enrolment.mac or "").lower()
        for name, other in self._nodes.items():
            if name != enrolment.name and (other.facts.id == facts.id or other.mac in (given, *facts.macs)):
                raise MachineError(f"the machine is already enrolled as {name}")
        known = self._nodes.get(enrolment.name)
        if known and known.facts.id != facts.id:
            raise MachineError("that name belongs to another machine: remove it first, or choose another name")
        mac = given or (known.mac if known else facts.macs[0] if len(facts.macs) == 1 else None)
        if mac is None or (facts.macs and mac not in facts.macs):
            found = ", ".join(facts.macs) or "none are reported"
            raise MachineError(f"select the NIC on the provider network with --mac (its NICs: {found})")
        return mac

    def _is_free(self, node: Node) -> bool:
        is_enrolled = self._nodes.get(node.name) is node
        return is_enrolled and node.state is NodeState.AVAILABLE and node.name not in self._unreachable

    def _refuse_busy(self, node: Node) -> None:
        if node.state in (NodeState.DEPLOYING, NodeState.WIPING):
            raise DriverError(f"{self._host}: node {node.name} is {node.state}: wait until that has finished")

    def _named(self, name: str) -> Node:
        if name not in self._nodes:
            raise DriverError(f"{self._host} has no node {name}: see `nova0 node list`")
        return self._nodes[name]

    def _info(self, node: Node) -> NodeInfo:
        return NodeInfo(
            name=node.name,
            url=node.enrolment.url,
            resource_class=node.enrolment.resource_class,
            mac=node.mac,
            cpus=node.facts.cpus,
            memory_mb=node.facts.memory_mb,
            state=node.state.value,
            powered_on=node.powered_on,
            server=node.server,
            error=node.wipe_error or self._unreachable.get(node.name, ""),
        )
