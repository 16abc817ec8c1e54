"""The ways of this host's guests to their volumes: see decision 48."""

from __future__ import annotations

import _socket
import contextlib
import hashlib
import logging
import os
from collections import deque
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import gevent
import msgspec
from gevent.event import Event
from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.host.disk import ownership
from nova0.host.guests.locks import Locks
from nova0.host.volumes import peer_sockets, storage_daemon
from nova0.host.volumes.driver import Machine
from nova0.host.volumes.encryption import unlocking
from nova0.host.volumes.iscsi import login
from nova0.host.volumes.relay import process as relay
from nova0.host.volumes.storage_daemon import Command, StorageDaemon
from nova0.objects.errors import NoSpace, VolumeError
from nova0.objects.fields import Uuid
from nova0.objects.volume import Connection, FakeTarget, IscsiTarget, NbdTarget, RbdTarget
from nova0.system import memfd
from nova0.system.threads import let_others

LOG = logging.getLogger(__name__)
# Below state_path: for guests, and for us alone. Guests of nova0's own libvirtd see only a few folders, such as images.
SOCKETS, FOLDER = "images/_nbd", "volume-connectors"
MOST_SOCKET_PATH = 107
MAX_REVOKED = 4096
FOUND_ANSWERS_S = 2.0
DRAIN_S = 10.0  # An outdated connector gets this long to finish its requests.

declare(
    [
        cfg.IntOpt(
            "volume_reconnect_delay_s",
            default=900,
            min=30,
            max=86400,
            help="Seconds that guest I/O waits for an unreachable volume host before it fails. The default allows that "
            "host to reboot. A change applies only to new attachments.",
        ),
    ]
)


class Connectors:
    """One for each attachment. A connector that has exited is restarted only with the conductor's permission.

    An unencrypted NBD volume with a single writer gets a relay, and any other volume a QEMU storage daemon. All methods
    raise VolumeError, which names this host."""

    def __init__(self, machine: Machine) -> None:
        self.machine, self._folder = machine, machine.state_dir / FOLDER
        self._pretended: set[str] = set()
        self._daemons: dict[str, StorageDaemon] = {}
        self.unreachable: set[str] = set()  # The attachments whose connector has no connection to the volume's host.
        self.outdated: set[str] = set()  # The volume has grown, so the next `connect` replaces these connectors.
        self._revoked: deque[str] = deque(maxlen=MAX_REVOKED)  # A late answer must not connect these exports.
        self._reconnecting: dict[str, _socket.socket] = {}
        self._local_exports: dict[str, str] = {}
        self._locks, self._used = Locks(), Event()
        self._watch = storage_daemon.Watch()
        self._prober: gevent.Greenlet | None = None

    def open(self) -> None:
        """Take up those that run."""
        monitors = list(self._folder.glob("*.qmp"))
        running = storage_daemon.running() if monitors else {}
        self._daemons = {monitor.stem: StorageDaemon(monitor, running) for monitor in monitors}
        gevent.joinall([gevent.spawn(self._drop_unless_whole, attachment_id) for attachment_id in self._daemons])
        self._prober = gevent.spawn(self._probe)

    def close(self) -> None:
        """They run on."""
        if self._prober is not None:
            self._prober.kill()
        self._watch.close()
        for attachment_id in list(self._reconnecting):
            self._end_outage(attachment_id)
        for daemon in self._daemons.values():
            daemon.let_go()

    def socket(self, attachment_id: str) -> Path:
        """Where the guest's QEMU finds the volume once it is connected: NBD, raw, the export without a name."""
        return self.machine.state_dir / SOCKETS / attachment_id

    def connect(self, attachment_id: str, connection: Connection, multiattach: bool = False) -> Path | None:
        """Return the attachment's `socket`, or None for a simulated volume. A new connection replaces the old one.

        `multiattach` rules out a relay, whose replay could overwrite the newer writes of another guest."""
        with self._errors(attachment_id), self._locks.hold(attachment_id):
            if connection.export.name in self._revoked:
                raise VolumeError("this host's access to the volume has been revoked: try again")
            if isinstance(connection.target, FakeTarget):
                self._pretended.add(attachment_id)
                self.outdated.discard(attachment_id)
                return None
            path = self.socket(attachment_id)
            if len(os.fsencode(path)) > MOST_SOCKET_PATH:
                raise VolumeError(f"{path} is too long for a socket: set a shorter state_path")
            digest = "c" + hashlib.sha256(msgspec.json.encode(connection)).hexdigest()[:24]
            if isinstance(connection.target, NbdTarget) and connection.target.host == self.machine.host:
                digest += "-local"  # This replaces a relay of an older release, which cannot stand by.
            self.machine.direct_disks.release(attachment_id)
            if not self._is_current(attachment_id, digest):
                self._stop(attachment_id)
                try:
                    self._start(attachment_id, connection, digest, multiattach)
                except Exception:
                    self._stop(attachment_id)
                    raise
            self._used.set()
            return path

    def disconnect(self, attachment_id: str) -> None:
        """Stop the connector of a disk that its guest no longer uses, and drop its journal. It need not exist."""
        with self._errors(attachment_id), self._locks.hold(attachment_id):
            self._stop(attachment_id)
            relay.remove_files(self.socket(attachment_id))

    def local_export(self, attachment_id: str) -> str:
        """Return the export's name if the connector is a relay to a pool on this host, or else an empty string."""
        if attachment_id not in self._local_exports and (daemon := self._daemons.get(attachment_id)):
            with self._errors(attachment_id), self._locks.hold(attachment_id):
                try:
                    name = daemon.execute("relay-query")
                except storage_daemon.Refused:  # This connector is QEMU.
                    name = None
                self._local_exports[attachment_id] = name if isinstance(name, str) else ""
        return self._local_exports.get(attachment_id, "")

    def stand_by(self, attachment_id: str) -> bool:
        """Disconnect an idle relay from its daemon until its next request. Return False if the relay is not idle."""
        return self._daemons[attachment_id].execute("relay-stand-by") is True

    def revoke(self, attachment_id: str, export_name: str) -> None:
        """Stop a connector even if its guest is running, and refuse later connections with that export."""
        self._revoked.append(export_name)
        self.disconnect(attachment_id)

    def _stop(self, attachment_id: str) -> None:
        """Stop a connector. If its journal has unflushed writes, keep the files that its successor needs."""
        with self._errors(attachment_id), self._locks.hold(attachment_id):
            socket = self.socket(attachment_id)
            self._pretended.discard(attachment_id)
            self._local_exports.pop(attachment_id, None)
            self._end_outage(attachment_id)
            if attachment_id in self._daemons:
                if not relay.journal_path(socket).exists():
                    socket.unlink(missing_ok=True)
                with contextlib.suppress(OSError):
                    self._daemons[attachment_id].probe_peers()  # This makes the kernel discard its unsent writes.
                self._daemons[attachment_id].stop(DRAIN_S if attachment_id in self.outdated else 0)
                del self._daemons[attachment_id]
                if not relay.has_unflushed_writes(socket):
                    relay.remove_files(socket)
            self.outdated.discard(attachment_id)

    def connected(self) -> list[str]:
        """The ids of the attachments whose connectors run."""
        return sorted({*self._pretended, *(one for one, daemon in self._daemons.items() if daemon.pid)})

    def _probe(self) -> None:
        """Again and again: a connector makes a new connection whenever it has lost one."""
        if not self._daemons:
            self._used.wait()
        warned = False
        while True:
            for attachment_id, daemon in list(self._daemons.items()):
                let_others()
                whose = f"{self.machine.host}: attachment {attachment_id}"
                self._watch.look(daemon, whose, partial(self._locks.held, attachment_id))
                try:
                    self._check_connection(attachment_id, daemon)
                except OSError as error:
                    if daemon.pid and not warned:
                        warned = True
                        LOG.warning(
                            "%s: connectors may take hours to detect that a volume's host has rebooted (%s): give "
                            "nova0 CAP_SYS_PTRACE, or lower net.ipv4.tcp_keepalive_time",
                            *(self.machine.host, error),
                        )
            gevent.sleep(peer_sockets.PROBE_INTERVAL_S)

    def _check_connection(self, attachment_id: str, daemon: StorageDaemon) -> None:
        """Make a disconnected connector reconnect, and mark it as unreachable if it has not by the next check."""
        if attachment_id in self.machine.direct_disks or daemon.probe_peers() or not daemon.pid:
            self._end_outage(attachment_id)
        elif attachment_id in self._reconnecting:
            self.unreachable.add(attachment_id)
        elif not self._locks.held(attachment_id):
            self._reconnecting[attachment_id] = peer_sockets.request_read(self.socket(attachment_id))

    def _end_outage(self, attachment_id: str) -> None:
        self.unreachable.discard(attachment_id)
        if client := self._reconnecting.pop(attachment_id, None):
            client.close()

    def _is_current(self, attachment_id: str, digest: str) -> bool:
        """Return whether a connector serves this connection. A connector that is exiting counts as gone."""
        try:
            return attachment_id not in self.outdated and digest in self._serves(attachment_id)
        except ConnectionError:
            return False
        except VolumeError as error:
            if error.data.get("has_exited"):
                return False
            raise

    def _serves(self, attachment_id: str, within_s: float = storage_daemon.ANSWER_S) -> set[str]:
        daemon = self._daemons.get(attachment_id)
        return daemon.export_ids(within_s) if daemon and daemon.pid else set()

    def _drop_unless_whole(self, attachment_id: str) -> None:
        try:
            if not self._serves(attachment_id, FOUND_ANSWERS_S):
                self._stop(attachment_id)
        except (VolumeError, OSError) as error:
            LOG.warning("%s: the connector of attachment %s: %s", self.machine.host, attachment_id, error)

    def _start(self, attachment_id: str, connection: Connection, digest: str, multiattach: bool) -> None:
        target, socket, monitor = connection.target, self.socket(attachment_id), self._folder / f"{attachment_id}.qmp"
        self._folder.mkdir(mode=0o700, exist_ok=True)
        for folder in reversed(socket.parents[:2]):
            ownership.passage(folder)
        if isinstance(target, NbdTarget) and connection.key is None and not multiattach:
            process = self._daemons[attachment_id] = relay.RelayProcess(monitor)
            self.machine.credentials.certify()
            with self._connection_errors(attachment_id, connection):
                process.serve(self.machine, socket, connection.export, target, digest, CONF.volume_reconnect_delay_s)
        else:
            daemon = self._daemons[attachment_id] = StorageDaemon(monitor)
            self._start_qemu(daemon, attachment_id, connection, digest)

    def _start_qemu(self, daemon: StorageDaemon, attachment_id: str, connection: Connection, digest: str) -> None:
        export, target, owner = connection.export, connection.target, self.machine.owner
        volume = {"node-name": "volume", "read-only": export.read_only, "discard": "unmap"}
        served = {"type": "nbd", "id": digest, "name": "", "writable": not export.read_only}
        if isinstance(target, IscsiTarget):
            served["writethrough"] = True  # QEMU's reconnect would hide that a NAS has lost its cache.
            memfd.forbid_core_dumps()
        with contextlib.ExitStack() as stack:
            listener = stack.enter_context(storage_daemon.listen_at(self.socket(attachment_id), owner))
            clear = stack.enter_context(unlocking.by(connection.key))
            arguments = ["--nbd-server", f"addr.type=fd,addr.str={listener.fileno()}"]
            descriptors = [listener.fileno(), *clear.descriptors]
            if isinstance(target, NbdTarget):
                self.machine.credentials.certify()
                descriptors.append(
                    stack.enter_context(ownership.opened(self.machine.credentials.folder, os.O_DIRECTORY))
                )
                arguments += storage_daemon.tls_object(descriptors[-1], "client")
            with self._connection_errors(attachment_id, connection):
                daemon.start(owner, arguments, descriptors, self._opening(connection, volume))
                node = clear.node(daemon, "volume", export.read_only)
                daemon.execute("block-export-add", served | {"node-name": node})

    @contextlib.contextmanager
    def _connection_errors(self, attachment_id: str, connection: Connection) -> Iterator[None]:
        """Log why a connection failed, and raise an error that does not reveal the other host's name to a member."""
        try:
            yield
        except unlocking.NotItsHeader:
            raise
        except VolumeError as error:
            where = (self.machine.host, attachment_id, connection.target, error.message)
            LOG.warning("%s: attachment %s: no connection to %s: %s", *where)
            if isinstance(connection.target, IscsiTarget):
                raise VolumeError(
                    "the iSCSI login failed: ask an administrator to check the NAS, the pool's settings, and that this "
                    "host has the package qemu-block-extra; this host's log has details"
                ) from error
            raise VolumeError(
                "the volume's host is unreachable: try again, or ask an administrator to check that it is "
                "running and its volume_ports are open; this host's log has details"
            ) from error

    def _opening(self, connection: Connection, volume: dict[str, Any]) -> list[Command]:
        """The commands that open it as that node."""
        target = connection.target
        if isinstance(target, RbdTarget):
            rbd = {
                "driver": "rbd",
                "server": [{"host": one.address, "port": str(one.port)} for one in target.monitors],
                "conf": os.devnull,
                "pool": target.pool,
                "image": target.image,
                "user": target.user,
                "auth-client-required": ["cephx"],
                "key-secret": "cephx",
                "cache": {"direct": True},
            }
            secret = {"qom-type": "secret", "id": "cephx", "data": target.key, "format": "base64"}
            return [("object-add", secret), ("blockdev-add", volume | rbd)]
        if isinstance(target, IscsiTarget):
            secret = {"qom-type": "secret", "id": login.SECRET_ID, "data": target.login.secret}
            return [("object-add", secret), ("blockdev-add", volume | login.block_node(target))]
        assert isinstance(target, NbdTarget)
        nbd = {
            "driver": "nbd",
            "server": {"type": "inet", "host": target.address, "port": str(target.port), "keep-alive": True},
            "export": connection.export.name,
            "tls-creds": "tls",
            "tls-hostname": self.machine.credentials.name_of(target.host),
            "reconnect-delay": CONF.volume_reconnect_delay_s,
        }
        return [("blockdev-add", volume | nbd)]

    @contextlib.contextmanager
    def _errors(self, attachment_id: str) -> Iterator[None]:
        where = f"{self.machine.host}: attachment {attachment_id}: "
        try:
            msgspec.convert(attachment_id, Uuid)
            yield
        except (VolumeError, NoSpace) as error:
            raise VolumeError(where + error.message.removeprefix(where)) from error
        except (OSError, msgspec.ValidationError) as error:
            raise VolumeError(f"{where}{error}: check {self.machine.state_dir}") from error
