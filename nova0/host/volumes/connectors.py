"""The ways of this host's guests to their volumes: see docs/decisions/0048-volumes.md."""

from __future__ import annotations

import contextlib
import logging
import os
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import gevent
import msgspec
from gevent.event import Event
from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.host.disk import ownership
from nova0.host.guests.locks import Locks
from nova0.host.volumes import storage_daemon
from nova0.host.volumes.driver import Machine
from nova0.host.volumes.records import write_with_reserve
from nova0.host.volumes.restarts import Restarts
from nova0.host.volumes.storage_daemon import StorageDaemon
from nova0.native import offload
from nova0.objects.errors import NoSpace, VolumeError
from nova0.objects.fields import Uuid, Word
from nova0.objects.host import Trouble
from nova0.objects.volume import Connection, FakeTarget, NbdTarget

LOG = logging.getLogger(__name__)
SOCKETS, FOLDER = "nbd", "volume-connectors"  # below state_path: for guests, and for us alone
MOST_SOCKET_PATH = 107
UPKEEP_S = 0.5

declare(
    [
        cfg.IntOpt(
            "volume_reconnect_delay_s",
            default=900,
            min=30,
            max=86400,
            help="Seconds for which a guest's requests wait for a volume whose host is away, before they fail. The "
            "default lets that host boot again. It counts for what is attached afterwards.",
        ),
    ]
)


class _Kept(msgspec.Struct, frozen=True, kw_only=True):
    """Of a connector that was started whole: enough to start it again, in that boot of the machine."""

    connection: Connection
    tls_name: Word
    boot: Word


class _Connector:
    def __init__(self, daemon: StorageDaemon, restarts: Restarts) -> None:
        self.daemon, self.restarts = daemon, restarts
        self.kept: _Kept | None = None


class Connectors:
    """One for each attachment. All raise VolumeError, which names this host. `changed`: called when its troubles are
    others."""

    def __init__(self, machine: Machine, changed: Callable[[], None] = lambda: None) -> None:
        self._machine, self._changed = machine, changed
        self._sockets, self._folder = machine.state_dir / SOCKETS, machine.state_dir / FOLDER
        self._pretended: set[str] = set()
        self._connectors: dict[str, _Connector] = {}
        self._locks, self._used = Locks(), Event()
        self._keeper: gevent.Greenlet | None = None

    def open(self) -> None:
        """Take up those that run. None is started again after a reboot: no guest runs without asking for its own."""
        ids = {path.stem for pattern in ("*.qmp", "*.json") for path in self._folder.glob(pattern)}
        running = storage_daemon.running() if ids else {}
        for attachment_id in ids:
            connector = self._add(attachment_id, running)
            with contextlib.suppress(OSError, msgspec.DecodeError):
                kept = msgspec.json.decode((self._folder / f"{attachment_id}.json").read_bytes(), type=_Kept)
                connector.kept = kept if kept.boot == _boot() else None
            if connector.kept is None and connector.daemon.pid is None:
                try:
                    self.disconnect(attachment_id)
                except VolumeError as error:
                    LOG.warning("%s", error.message)
        self._keeper = gevent.spawn(self._keep)

    def close(self) -> None:
        """They run on."""
        if self._keeper is not None:
            self._keeper.kill()
        for connector in list(self._connectors.values()):
            connector.restarts.close()
            connector.daemon.let_go()

    def socket(self, attachment_id: str) -> Path:
        """What `connect` returns: a guest is defined before that."""
        return self._sockets / attachment_id

    def connect(self, attachment_id: str, connection: Connection) -> Path | None:
        """The UNIX socket at which the guest's QEMU finds the volume: NBD, raw, the export without a name. It is the
        same for an attachment each time. None for a pretended volume. May be repeated; another connection replaces the
        one before."""
        with self._errors(attachment_id), self._locks.hold(attachment_id):
            if isinstance(connection.target, FakeTarget):
                self._pretended.add(attachment_id)
                return None
            path = self._sockets / attachment_id
            if len(os.fsencode(path)) > MOST_SOCKET_PATH:
                raise VolumeError(f"{path} is too long for a socket: set a shorter state_path")
            known = self._connectors.get(attachment_id)
            if known and known.kept and known.kept.connection == connection and known.daemon.pid:
                return path
            self._machine.credentials.certify()
            name = self._machine.credentials.name_of(connection.target.host)
            self.disconnect(attachment_id)
            kept, connector = _Kept(connection=connection, tls_name=name, boot=_boot()), self._add(attachment_id)
            try:
                self._start(attachment_id, kept)
                offload(write_with_reserve, self._folder / f"{attachment_id}.json", msgspec.json.encode(kept))
            except Exception:
                self.disconnect(attachment_id)
                raise
            connector.kept = kept
            return path

    def disconnect(self, attachment_id: str) -> None:
        """One that is not there is no error. A connector holds no bytes: what it has acknowledged is on the volume."""
        with self._errors(attachment_id), self._locks.hold(attachment_id):
            self._pretended.discard(attachment_id)
            if connector := self._connectors.get(attachment_id):
                connector.kept = None
                connector.restarts.close()
                (self._folder / f"{attachment_id}.json").unlink(missing_ok=True)
                (self._sockets / attachment_id).unlink(missing_ok=True)
                connector.daemon.stop()
                del self._connectors[attachment_id]

    def connected(self) -> list[str]:
        """The ids of the attachments."""
        return sorted({*self._pretended, *self._connectors})

    def troubles(self) -> list[Trouble]:
        remedy = "see that the volume's host runs; then reboot the server hard"
        failures = (connector.restarts.failure for connector in self._connectors.values())
        return [Trouble(what=failure, remedy=remedy) for failure in failures if failure]

    def _add(self, attachment_id: str, running: storage_daemon.Running | None = None) -> _Connector:
        what = f"{self._machine.host}: the connector of attachment {attachment_id} has ended"
        daemon = StorageDaemon(self._folder / f"{attachment_id}.qmp", running)
        self._connectors[attachment_id] = _Connector(daemon, Restarts(what, partial(self._restart, attachment_id)))
        self._used.set()
        return self._connectors[attachment_id]

    def _start(self, attachment_id: str, kept: _Kept) -> None:
        export, target = kept.connection.export, kept.connection.target
        assert isinstance(target, NbdTarget)
        volume = {
            "driver": "nbd",
            "node-name": "volume",
            "server": {"type": "inet", "host": target.address, "port": str(target.port), "keep-alive": True},
            "export": export.name,
            "tls-creds": "tls",
            "tls-hostname": kept.tls_name,
            "reconnect-delay": CONF.volume_reconnect_delay_s,
            "read-only": export.read_only,
            "discard": "unmap",
        }
        served = {"type": "nbd", "id": "guest", "node-name": "volume", "name": "", "writable": not export.read_only}
        self._folder.mkdir(mode=0o700, exist_ok=True)
        ownership.passage(self._sockets)
        with (
            ownership.opened(self._machine.credentials.folder, os.O_DIRECTORY) as tls,
            storage_daemon.listen_at(self._sockets / attachment_id, self._machine.owner) as listener,
        ):
            server = ["--nbd-server", f"addr.type=fd,addr.str={listener.fileno()}"]
            try:
                self._connectors[attachment_id].daemon.start(
                    self._machine.owner,
                    [*storage_daemon.tls_object(tls, "client"), *server],
                    [tls, listener.fileno()],
                    [("blockdev-add", volume), ("block-export-add", served)],
                )
            except VolumeError as error:
                raise VolumeError(
                    f"its volume on {target.host} is not reached ({error.message}): see that {target.host} runs, and "
                    f"lets TCP to {target.address} port {target.port} in"
                ) from None

    def _restart(self, attachment_id: str) -> None:
        with self._locks.hold(attachment_id):
            connector = self._connectors.get(attachment_id)
            if connector and connector.kept and connector.daemon.pid is None:
                LOG.warning("%s: attachment %s: its connector is started again", self._machine.host, attachment_id)
                self._start(attachment_id, connector.kept)

    def _keep(self) -> None:
        self._used.wait()
        told: list[Trouble] = []
        while True:
            for connector in self._connectors.values():
                if connector.kept and connector.daemon.pid is None:
                    connector.restarts.begin()
            if told != (told := self.troubles()):
                gevent.spawn(self._changed)
            gevent.sleep(UPKEEP_S)

    @contextlib.contextmanager
    def _errors(self, attachment_id: str) -> Iterator[None]:
        where = f"{self._machine.host}: attachment {attachment_id}: "
        try:
            msgspec.convert(attachment_id, Uuid)
            yield
        except (VolumeError, NoSpace) as error:
            raise VolumeError(where + error.message.removeprefix(where)) from error
        except (OSError, msgspec.ValidationError) as error:
            raise VolumeError(f"{where}{error}: see to {self._machine.state_dir}") from error


def _boot() -> str:
    return Path("/proc/sys/kernel/random/boot_id").read_text().strip()
