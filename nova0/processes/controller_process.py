"""The controller process: store, conductor, images and the HTTP API, and its node on the mesh."""

from __future__ import annotations

import logging
import os
import secrets
import socket
from collections.abc import Callable, Mapping
from functools import cached_property, partial
from pathlib import Path
from typing import Any

from nova0.agents.backups import BackupsAgent
from nova0.agents.capture import CaptureAgent
from nova0.agents.conductor import ConductorAgent
from nova0.agents.health import HealthAgent
from nova0.agents.images import ImagesAgent
from nova0.agents.recovery import RecoveryAgent
from nova0.agents.redundancy import CandidatesAgent, RedundancyAgent
from nova0.agents.share_files import ShareFilesAgent
from nova0.config import CONF
from nova0.controller import assembly
from nova0.controller.acme.renewer import Renewer
from nova0.controller.alerts.monitor import Monitor
from nova0.controller.api import application
from nova0.controller.api.application import WsgiApp
from nova0.controller.api.guest_requests import GuestRequests
from nova0.controller.api.http import server
from nova0.controller.assembly import Controller
from nova0.controller.backups import health as backup_health
from nova0.controller.backups.runner import Runner
from nova0.controller.compute.flavors import seed_flavors
from nova0.controller.data_files import pins
from nova0.controller.db import facts, witness
from nova0.controller.db.backends import factory
from nova0.controller.db.witness import Witness
from nova0.controller.failover import options as _failover_options  # noqa: F401 - It declares the options.
from nova0.controller.health import issues
from nova0.controller.identity.bootstrap import bootstrap
from nova0.controller.mesh_proxy import MeshProxy
from nova0.controller.recovery.catalog import StoreCatalog
from nova0.controller.replication import standby
from nova0.controller.replication.standby import Sender
from nova0.mesh.node import Node
from nova0.objects.redundancy import Inheritance, Redundancy
from nova0.processes import api_ports, demotion, node_options
from nova0.processes.addons import Addons
from nova0.processes.api_listeners import ApiListeners
from nova0.processes.api_workers.pool import Pool
from nova0.processes.api_workers.shared import Settings
from nova0.processes.machine_activity import MachineActivity
from nova0.processes.tls_agents import CertificateAgent, TlsAgent
from nova0.replica import keys
from nova0.rpcapi.compute import ComputeAPI
from nova0.rpcapi.replication import ReplicaAPI
from nova0.rpcapi.volume import VolumeAPI
from nova0.system import paths
from nova0.system.threads import offload

log = logging.getLogger(__name__)
_USERS = ("admin", "demo")


class ControllerProcess:
    """With failover, the leader passes its running `node` and the `epoch` of its lease.

    Only an ephemeral cloud passes `test_passwords`, which replace the random passwords and get the same cheap hash.
    """

    def __init__(
        self, node: Node | None = None, epoch: int = 0, *, test_passwords: Mapping[str, str] | None = None
    ) -> None:
        state_dir = node_options.state_dir()
        cluster = cluster_key()
        self.location, self._lease_epoch = factory.configured(state_dir), epoch
        self.node = node or Node(node_options.mesh_settings("controller", ("controller",)))
        self._epoch = epoch or self._epoch_alone(state_dir)
        with witness.kept_closed(state_dir):  # a restore under way ends first
            self.note = offload(witness.check, state_dir, cluster, self.location)  # The loop may relay its statements.
            self.store = factory.open_store(self.location, epoch)
        pins.release(state_dir)
        if self.note:
            log.warning("%s", self.note)
        taken = (witness.read(state_dir) or Witness()).this_wanted
        store_facts = self.store.write(lambda: facts.opened(cluster, take_over=taken))
        self.witness = Witness(store_facts.store_id, cluster, store_facts.boot, in_file=isinstance(self.location, Path))
        self.see_store()
        generated = [user for user in _USERS if not _password_file(state_dir, user).exists()]
        known = passwords(state_dir, test_passwords)
        bootstrap(self.store, known["admin"], known["demo"], generated=generated)
        self.store.write(seed_flavors)
        self.controller = Controller(
            self.store,
            self.node,
            state_dir=state_dir,
            cluster_id=self.node.cluster_id,
            public_url=public_url(),
            owner=f"{node_options.host_name()}#{store_facts.boot}",
        )
        if self._epoch:
            self.controller.take_over()
        self.controller.services.mesh = self.mesh_proxy = MeshProxy(self.node)
        self.mesh_proxy.store_problem = lambda: self.store.unavailable
        self.listeners = ApiListeners(self.node)
        self.mesh_proxy.api_problem = self.listeners.problem
        self._monitor = Monitor(self.controller.services, self.node.host, self.node.tasks)
        self._standby = Sender(self.store, self.node, state_dir, inheritance) if self.witness.in_file else None
        conductor = ConductorAgent(self.controller)
        conductor.admit_aws_request = GuestRequests(self.controller.services).admit
        self.node.serve(conductor)
        self.node.serve(ImagesAgent(self.controller))
        self.node.serve_locally(RecoveryAgent(self.controller.context))
        self.node.serve_locally(HealthAgent(self.controller.services))
        self._renewer = Renewer(self.controller.services, self.node, CertificateAgent(state_dir))
        self.node.serve_locally(TlsAgent(self.controller.services, self._renewer))
        self.node.this.counts.more_families = partial(issues.families, self.controller.services, backup_health.families)
        self.node.this.counts.usage_families = self.controller.metrics.host_families
        if CONF.export_server_metrics:
            self.node.this.counts.listener_families = self.controller.metrics.server_families
        stubs = partial(self.node.stub, ComputeAPI), partial(self.node.stub, VolumeAPI)
        self.node.serve_locally(CaptureAgent(StoreCatalog(self.controller.context), *stubs))
        self.node.serve_locally(ShareFilesAgent(self.controller.context))
        self.node.serve_locally(BackupsAgent(self.controller.services, partial(self.node.stub, ReplicaAPI)))
        self.node.serve_locally(CandidatesAgent(self.node))
        self._backups = Runner(self.controller.services, self.node.tasks)
        self.node.lead(store_facts.store_id, self.store.commit_mark, self._epoch)
        if node is None:
            self.mesh_proxy.redundancy = lambda: Redundancy(standby=self._standby.status() if self._standby else None)
            self.node.serve_locally(RedundancyAgent(self.mesh_proxy.redundancy, self._standby))
        self._addons = Addons(self.controller.services, lambda: self.app)
        self.server: server.Handle | None = None
        self.pool: Pool | None = None

    def _epoch_alone(self, state_dir: Path) -> int:
        """Return the epoch of a controller without failover. The process exits when it learns of a later one."""
        term, epochs = self.node.stores.epochs.term, self.node.stores.epochs
        epoch = term.epoch + (term.host not in ("", self.node.host))

        def replaced(_: str) -> None:
            if epochs.term.epoch > epoch and isinstance(self.location, Path):
                demotion.step_down(state_dir, epochs.term.host)
            if epochs.term.epoch > epoch:  # Another machine has enabled failover, which the next start finds.
                os._exit(paths.RESTART_EXIT_CODE)

        epochs.on_leader.append(replaced)
        if isinstance(self.location, Path) and standby.target_of(state_dir):
            self.node.start()
            demotion.ask_standby(self.node, state_dir, epoch)
        return epoch

    @cached_property
    def app(self) -> WsgiApp:
        """The APIs, with all of their modules imported before the conductor starts.

        The database thread imports some of the same modules when it resumes an operation. If a request imported them at
        that moment, it could wait forever for the import lock.
        """
        application.load()
        return application.make_app(self.controller.services)

    def start(self, before_listening: Callable[[], None] = lambda: None) -> None:
        """Start the API, the mesh and the unfinished work. The API follows later if its ports cannot be bound."""
        options, services, places = CONF.api, self.controller.services, api_ports.configured()
        self._addons.reset_statuses()
        before_listening()
        listeners = self.listeners.open()

        def serve(sockets: list[socket.socket]) -> None:
            if self.pool and options.api_workers:
                listeners[:] = sockets  # The pool has this list.
                self.pool.start()
            else:
                self.server = api_ports.serve(self.app, places, sockets, services.acme_file)

        services.own_urls = api_ports.own_urls(places, services.public_url)
        if options.api_workers or options.external_workers:
            settings = Settings(
                count=options.api_workers,
                store=self.location,
                state_dir=services.state_dir,
                public_url=services.public_url,
                places=places,
                epoch=self._lease_epoch,
            )
            self.pool = Pool(services, listeners, settings, self.node.tasks)
        if not options.api_workers:
            _ = self.app  # The imports must precede the conductor's start even if the API does not.
            if listeners:
                serve(listeners)
        MachineActivity(self.store, self.node, self._backups).start()
        self.node.start()
        self.controller.start()
        self._renewer.start()
        self._monitor.start()
        self._backups.start()
        if self.pool and (listeners or not options.api_workers):
            self.pool.start()
        if not listeners:
            self.listeners.retry(serve)
        if self._standby:
            self._standby.start()
        self._addons.start()
        log.info("API at %s", public_url())

    def see_store(self) -> None:
        """Note how far the store has come, where a lost or older one would be noticed by it."""
        self.witness.mark = self.store.commit_mark()
        witness.write(node_options.state_dir(), self.witness)

    def facts(self) -> dict[str, Any]:
        return facts_of(self.node, self.note) | self.listeners.facts()

    def stop(self, after_last_call: Callable[[], None] = lambda: None) -> None:
        self.listeners.cancel()
        self._monitor.stop()
        self._backups.stop()
        self._addons.stop()
        self._renewer.stop()
        if self._standby:
            self._standby.stop()
        if self.server:
            assembly.quietly("API", self.server.stop)
        if self.pool:
            assembly.quietly("API workers", self.pool.stop)
        assembly.quietly("conductor", self.controller.stop)
        assembly.quietly("mesh", partial(self.node.stop, after_last_call))
        assembly.quietly("witness", self.see_store)
        assembly.quietly("store", self.store.close)


def facts_of(node: Node, note: str = "") -> dict[str, Any]:
    """Return what a controller publishes in run/controller.json."""
    alone = node_options.alone_note(node.address)
    return {
        "api_url": public_url(),
        "door_port": node.door_port,
        "address": node.address,
        "alone": bool(alone),
        "listen_error": node.metrics_error,
        "notes": [one for one in (note, alone) if one],
    }


def inheritance() -> Inheritance:
    return Inheritance(
        files=keys.read(node_options.state_dir()),
        api_port=CONF.api.osapi_listen_port,
        is_public=bool(CONF.api.tls_cert_file),
        vip=CONF.failover.vip or "",
    )


def cluster_key() -> str:
    """Hex; "" on a machine that is no member, whose node then says so."""
    root = node_options.mesh_dir() / "root.pub"
    return root.read_bytes().hex() if root.exists() else ""


def public_url() -> str:
    """How clients reach the API."""
    if CONF.api.public_url:
        return CONF.api.public_url.rstrip("/")
    scheme = "https" if CONF.api.tls_cert_file else "http"
    return f"{scheme}://{CONF.api.osapi_listen}:{CONF.api.osapi_listen_port}"


def _password_file(state_dir: Path, user: str) -> Path:
    return state_dir / "secrets" / f"{user}.password"


def passwords(state_dir: Path, chosen: Mapping[str, str] | None = None) -> dict[str, str]:
    """{user: password} of admin and demo: chosen or generated once, each in a file of mode 0600."""
    from nova0.mesh.trust.keys import write_secret

    found = {}
    for user in _USERS:
        path = _password_file(state_dir, user)
        if not path.exists():
            path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
            write_secret(path, ((chosen or {}).get(user) or secrets.token_urlsafe(18)).encode())
        found[user] = path.read_text().strip()
        if not found[user]:
            raise RuntimeError(f"{path} is empty: restore it from a backup, or write {user}'s password into it")
    return found
