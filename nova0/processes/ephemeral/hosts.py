"""The simulated hosts of an ephemeral cloud, which run in the controller's process."""

from __future__ import annotations

from dataclasses import replace

import gevent

from nova0.config import CONF
from nova0.controller.db.compute_tables import InstanceRow
from nova0.controller.db.store import Store
from nova0.host.compute.compute_host import ComputeHost, Settings
from nova0.host.exposure.feature import Exposure
from nova0.host.operations.delete import delete
from nova0.host.virt.fake import FakeDriver
from nova0.mesh.membership import joining
from nova0.mesh.node import Node
from nova0.processes import node_options
from nova0.processes.host_process import HostProcess

LAST_GENERATION = (1 << 62) - 1  # No call that is still in flight has a later generation.


def start(controller: Node, count: int) -> list[ComputeHost]:
    """Start `count` hosts, and return them when they have compared their guests with the store."""
    CONF.set_override("network_driver", "none")
    CONF.set_override("volume_backends", ["auto"])
    CONF.set_override("persist", False, group="fake")
    first = HostProcess()
    assert first.machine is not None
    others = [gevent.spawn(_join, controller, first.node, f"fake{number}") for number in range(2, count + 1)]
    first.start()
    machines = [first.machine, *(one.get() for one in others)]
    for machine in machines:
        machine.adoption.adopted.wait()
    return machines


def _join(controller: Node, first: Node, name: str) -> ComputeHost:
    """Join one more simulated host to the cluster, with its own keys and state directory."""
    folder = node_options.state_dir() / name
    (folder / "mesh").mkdir(parents=True)
    settings = replace(first.settings, state_dir=str(folder / "mesh"), host=name, socket_path="")
    joining.join(settings, joining.mint_token(replace(controller.settings, door_port=controller.door_port)))
    node = Node(settings)
    machine = ComputeHost(node, Settings(cluster_id=node.identity.cluster.hex(), state_dir=folder, address=CONF.my_ip))
    machine.open()
    for agent in machine.agents():
        node.serve(agent)
    node.start()
    return machine


def clear(machine: ComputeHost, store: Store) -> None:
    """Remove a host's guests and volumes. Tombstones make it refuse the servers whose calls are still in flight."""
    assert isinstance(machine.driver, FakeDriver)
    placed = InstanceRow.select(InstanceRow.uuid).where(InstanceRow.deleted_at.is_null())
    # A write runs after the writes of the requests that were interrupted.
    uuids = store.write(lambda: {row.uuid for row in placed})
    for uuid in uuids | {record.uuid for record in machine.records.all()}:
        machine.driver.stop_failing(uuid)
        delete(machine.guests, uuid, LAST_GENERATION)
    machine.networks.refresh_soon()
    for record in machine.volumes.records.all():
        machine.volumes.delete(record.volume)


def close_exposed_ports(machine: ComputeHost) -> None:
    """Wait until a host has released the ports that the restored database no longer has."""
    if (exposure := machine.feature(Exposure)).known.ports:
        exposure.refresh()
