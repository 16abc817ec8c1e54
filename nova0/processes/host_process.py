"""The host process: what this machine runs, and its node on the mesh. On a machine that joined as `member` it runs no
servers: it is there for the agents of its users."""

from __future__ import annotations

import json
import logging
from dataclasses import fields
from typing import Any

import gevent

from nova0.agents.capture import CaptureAgent
from nova0.agents.replica import ReplicaAgent
from nova0.config import CONF, value_of
from nova0.host.backup.catalog import HostCatalog
from nova0.host.compute.compute_host import ComputeHost, Settings
from nova0.host.compute.removal import Removal
from nova0.host.network.none import NoopNetworkDriver
from nova0.host.virt import driver_loader
from nova0.mesh.node import Node
from nova0.processes import node_options
from nova0.system import atomic_file

log = logging.getLogger(__name__)

OPTIONS = "host-options.json"  # below state_path
RECORDS = "instances-records"
MEET_S = 3.0  # how long a starting host waits for a controller before it says it is ready


class HostProcess:
    def __init__(self) -> None:
        self.node = Node(node_options.mesh_settings("host", ("host", "member")))
        self.notes: list[str] = []
        self.node.serve(replica := ReplicaAgent(self.node, node_options.state_dir()))
        self.node.serve_locally(replica)
        self.machine: ComputeHost | None = None
        if "host" not in self.node.identity.certificate.roles:
            self.notes.append(
                "joined as a member: no servers run here, only custom agents (docs/tutorial/custom-agent.md)"
            )
            return
        address = self.node.settings.advertise
        self.notes += [note] if (note := node_options.alone_note(address)) else []
        self.machine = ComputeHost(
            self.node,
            Settings(
                cluster_id=self.node.identity.cluster.hex(),
                state_dir=node_options.state_dir(),
                address=address,
                tunnel_address="" if address.startswith("127.") or address == "::1" or "%" in address else address,
            ),
        )

    def start(self) -> None:
        """Open driver and networks, say hello to the mesh, then wait a moment for a controller."""
        if self.machine is not None:
            if not (node_options.state_dir() / RECORDS).exists() and not _remembered_options():
                # If the first start fails, this file distinguishes its state from that of an earlier version.
                atomic_file.write(node_options.state_dir() / OPTIONS, "[]\n", 0o644)
            self.notes += self.machine.open()
            remember_options(self.machine)
            agents: dict[str, Any] = {agent.topic: agent for agent in self.machine.agents()}
            for agent in agents.values():
                self.node.serve(agent)
            catalog = HostCatalog(self.machine.guests, self.machine.volumes)
            self.node.serve_locally(CaptureAgent(catalog, lambda _: agents["compute"], lambda _: agents["volume"]))
        self.node.start()
        with gevent.Timeout(MEET_S, False):
            while not any("controller" in member.roles and member.status == "up" for member in self.node.members()):
                gevent.sleep(0.02)

    def facts(self) -> dict[str, Any]:
        driver = self.machine.driver.name if self.machine is not None else ""
        return {"driver": driver, "notes": self.notes, "listen_error": self.node.metrics_error}

    def stop(self) -> None:
        steps = [("mesh", self.node.stop), *([("machine", self.machine.close)] if self.machine is not None else [])]
        for step, end in steps:
            try:
                end()
            except Exception:
                log.exception("while stopping: %s", step)


def refuse_unfit() -> None:
    """Look whether the agents of a host would start here with these options, before anything is given up for it.
    Raises DriverError or NetworkError."""
    from nova0.host.network import requirements

    name, state_dir = node_options.wanted_name(), node_options.state_dir()
    driver = driver_loader.check(CONF.compute_driver, name, state_dir)
    if (driver.network_driver if CONF.network_driver == "auto" else CONF.network_driver) == "linux":
        requirements.check(name)


def remember_options(machine: ComputeHost) -> None:
    """With what guests and networks are made here, so that they are found again without those options: an entry
    for each set this machine ever ran with, the last one last."""
    made_with = {
        "compute_driver": driver_loader.settled(CONF.compute_driver),
        "network_driver": "none" if isinstance(machine.networks.driver, NoopNetworkDriver) else "linux",
        "image_cache_dir": str(machine.images.directory),
        **({"shared_storage_path": CONF.shared_storage_path} if CONF.shared_storage_path else {}),
        **{name: value_of(name) for name in machine.driver.guest_options},
    }
    known = [one for one in _remembered_options() if one != made_with]
    atomic_file.write(node_options.state_dir() / OPTIONS, json.dumps([*known, made_with], indent=1) + "\n", 0o644)


def made_with_options() -> list[dict[str, Any]]:
    """As `remember_options` wrote them; what a state of an earlier version was made with is asked of the options."""
    remembered = _remembered_options()
    if remembered or not (node_options.state_dir() / RECORDS).exists():  # no host ever ran here
        return remembered
    if (node_options.state_dir() / OPTIONS).exists() and not (node_options.state_dir() / "libvirt").exists():
        return []  # Every start has failed, and none has left a libvirtd.
    network_driver = "linux" if (node_options.state_dir() / "networks").exists() else "none"
    return [{"compute_driver": CONF.compute_driver, "network_driver": network_driver}]


def _remembered_options() -> list[dict[str, Any]]:
    try:
        found: list[dict[str, Any]] = json.loads((node_options.state_dir() / OPTIONS).read_text())
    except FileNotFoundError:
        return []
    earlier = {"network_carrier": "network_driver", "connection_uri": "libvirt.connection_uri"}  # former names
    return [{earlier.get(name, name): value for name, value in one.items()} for one in found]


def guests_here() -> list[str]:
    """uuids of the guests of this machine's cluster here, with no process of ours running. Raises DriverError."""
    return list(dict.fromkeys(uuid for one in _removals() for uuid in one.guests()))


def remove_everything() -> list[str]:
    """Guests, disks, links, rules, DHCP servers, our own libvirtd and cached images of this machine's cluster, with no
    process of ours running. Returns a line for each thing removed. Raises DriverError or NetworkError where something
    could not be removed: what can be told of it is still there."""
    return [line for one in _removals() for line in one.remove()]


def _removals() -> list[Removal]:
    from nova0.mesh.trust.identity import joined_as

    host = joined_as(node_options.mesh_dir())  # also where the certificate does not hold, so that it can be removed
    if not host:
        return []
    known = {field.name for field in fields(Removal)}  # an earlier version may have written down more
    return [
        Removal(
            host=host,
            cluster_id=(node_options.mesh_dir() / "root.pub").read_bytes().hex(),
            state_dir=node_options.state_dir(),
            guest_options={name: value for name, value in made_with.items() if "." in name},
            **{name: value for name, value in made_with.items() if name in known},
        )
        for made_with in made_with_options()
    ]
