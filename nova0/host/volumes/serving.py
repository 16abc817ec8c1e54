"""The exports of one volume, and the storage daemon that serves them while it has any.

A daemon never changes its exports: for other ones it is ended, and a new one gets the same listening socket. So no
connection outlives a change, whatever it had opened, and connectors that still have an export are soon back.

QEMU runs one NBD server per process. It listens on a UNIX socket without TLS if the only export belongs to a relay on
this host, and otherwise on the TCP port. No daemon runs while the guest of that only export has the volume open itself.
"""

from __future__ import annotations

import contextlib
import errno
import hashlib
import json
import logging
import os
import random
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Protocol

import msgspec
from gevent import socket
from gevent.lock import RLock
from oslo_config import cfg, types

from nova0.config import CONF, declare
from nova0.host.disk import ownership
from nova0.host.virt.volumes import GuestMonitor
from nova0.host.volumes import direct, storage_daemon
from nova0.host.volumes.backup_job import OpenVolume
from nova0.host.volumes.driver import Machine
from nova0.host.volumes.records import write_with_reserve
from nova0.host.volumes.relay.nbd import CACHED_SUFFIX
from nova0.host.volumes.restarts import Restarts
from nova0.host.volumes.storage_daemon import Command, Running, StorageDaemon
from nova0.objects.errors import CaptureInterrupted, VolumeError
from nova0.objects.fields import HostName, PortNumber, Word, one_machines
from nova0.objects.volume import Export, NbdTarget
from nova0.system import atomic_file
from nova0.system.crashpoints import crash_point
from nova0.system.threads import offload

LOG = logging.getLogger(__name__)
FOLDER = direct.DIRECTORY
LOCAL_SOCKETS = "local"  # This directory is in FOLDER, and relays receive it as a descriptor.
NODE = "volume"
GRACEFUL_S = 1.0  # for a daemon to end by itself

declare(
    [
        cfg.Opt(
            "volume_ports",
            type=types.Range(min=1, max=65535),
            default="10900-11899",
            help="TCP port range for NBD over TLS on this host's address. Each volume in use takes one port.",
        ),
    ]
)


class _Wanted(msgspec.Struct, frozen=True, kw_only=True):
    """On disk before anything is done about it, so that no restart opens what a call has closed."""

    exports: tuple[Export, ...]
    tls_names: dict[HostName, Word]
    port: PortNumber


class Disk(Protocol):
    """Gives a QEMU process access to the data of one volume. The methods raise VolumeError or OSError."""

    def opened(self, flags: int = 0) -> contextlib.AbstractContextManager[tuple[dict[str, Any], int]]:
        """Provide QEMU's block node, and the descriptor that the node refers to, opened with these flags."""

    def refuse_other_writer(self) -> None:
        """Raise VolumeError if the kernel knows of a writer, such as a daemon that nova0 has lost track of."""


class Serving:
    """Runs the daemon of one volume. No daemon starts or ends while a caller holds `lock`."""

    def __init__(self, machine: Machine, volume_id: str, disk: Disk, among: Running) -> None:
        self._machine, self._id, self._disk = machine, volume_id, disk
        self._file = machine.state_dir / FOLDER / f"{volume_id}.json"
        self.daemon = StorageDaemon(self._file.with_suffix(".qmp"), among)
        self._last_direct = machine.direct_disks.of_volume(volume_id)
        self.lock = self._last_direct.lock if self._last_direct else RLock()
        self._is_copied = False
        self.restarts = Restarts(f"{machine.host}: volume {volume_id} is not served", self._restart)
        self._watch = storage_daemon.Watch()
        self._listener: socket.socket | None = None
        self._local_socket = self._file.parent / LOCAL_SOCKETS / volume_id
        # A relay on this host uses this export. It is not stored, because an older release may replace the relay.
        self._relayed: Export | None = None
        self._address = machine.address or "127.0.0.1"
        self.wanted = self._read()
        self._settled = not (self.wanted or self.daemon.pid or self._direct)  # The daemon is known to be as wanted.

    def set(self, exports: tuple[Export, ...]) -> NbdTarget | None:
        with self.lock:
            before = self.wanted
            kept = tuple(export for export in exports if before and export in before.exports)
            try:
                wanted = self._plan(exports, kept)
            except (VolumeError, OSError):  # what goes is closed all the same
                self._become(msgspec.structs.replace(before, exports=kept) if before and kept else None)
                raise
            self._become(wanted)
            return NbdTarget(host=self._machine.host, address=self._address, port=wanted.port) if wanted else None

    def serve_locally(self, export: Export) -> Path:
        """Note that a relay on this host uses the export, and return the socket that it should try first."""
        with self.lock:
            ownership.passage(self._local_socket.parent)
            self._relayed, self._settled = export, False
            self._settle()
            return self._local_socket

    def can_hand_over(self, export_name: str) -> bool:
        """Return whether a guest with this export could open the volume now, without interrupting other work."""
        is_idle = self._settled and not self._is_copied and not self.lock.locked()
        return is_idle and self._is_only_writer(export_name) and self.daemon.pid is not None

    def hand_over(self, state: direct.State, monitor: GuestMonitor, stand_by: Callable[[], bool]) -> None:
        """Replace the daemon with the guest's QEMU, if that is possible now. `stand_by` disconnects the relay."""

        def take_over(stack: contextlib.ExitStack) -> tuple[dict[str, Any], int] | None:
            if not stand_by():
                return None
            self._stop_daemon(storage_daemon.ANSWER_S)
            self._unlisten()
            return stack.enter_context(self._disk.opened(os.O_RDWR))

        if self.can_hand_over(state.export_name):
            with self.lock:
                nodes = self.daemon.execute("query-named-block-nodes", {"flat": True})
                [size] = (one["image"]["virtual-size"] for one in nodes if one["node-name"] == NODE)
                self._last_direct = direct.DirectDisk(self._machine.direct_disks, self._id, state, monitor, self.lock)
                try:
                    self._last_direct.switch(size, take_over)
                finally:
                    self._settle()

    def open_volume(self, timeout_s: float = storage_daemon.ANSWER_S) -> OpenVolume | None:
        """Return the volume in the QEMU process that has it open, if there is one."""

        def execute(name: str, arguments: dict[str, Any]) -> Any:
            with self.lock:
                if self.daemon.pid != pid:
                    raise CaptureInterrupted("the volume was attached or detached during the copy")
                return self.daemon.execute(name, arguments, timeout_s)

        if self._direct:
            return self._direct.volume
        pid = self.daemon.pid
        return OpenVolume(execute, NODE) if pid else None

    @contextlib.contextmanager
    def opened(self) -> Iterator[OpenVolume]:
        """Keep the volume open during the block, even if it has no exports. `set` may close it at any time."""
        with self.lock:
            self._settle()
            if self.wanted is None:
                self._file.parent.mkdir(mode=0o700, exist_ok=True)
                with self._disk.opened() as (node, disk):
                    self.daemon.start(self._machine.owner, ["--blockdev", _blockdev(node)], [disk], [])
            if (volume := self.open_volume()) is None:
                raise CaptureInterrupted("the volume's storage daemon has exited")
        self._is_copied = True
        try:
            yield volume
        finally:
            self._is_copied = False
            with self.lock:
                if self._direct:
                    with contextlib.suppress(VolumeError):
                        self._direct.close_descriptors()
                elif self.wanted is None:
                    self.daemon.stop(storage_daemon.ANSWER_S)

    @contextlib.contextmanager
    def stopped(self) -> Iterator[None]:
        """Stop the daemon during the block. Connectors hold their guests' requests until it is back."""
        with self.lock:
            if self._direct:
                self._direct.release()
            self._stop_daemon(storage_daemon.ANSWER_S)
            try:
                yield
            finally:
                self._settle()

    def upkeep(self) -> None:
        self._watch.look(self.daemon, f"{self._machine.host}: volume {self._id}", self.lock.locked)
        if not self._settled or (self.wanted and self.daemon.pid is None and not self._direct):
            self.restarts.begin()

    def close(self) -> None:
        """Its daemon runs on."""
        self._watch.close()
        self.restarts.close()
        self.daemon.let_go()
        self._unlisten()

    def _plan(self, exports: tuple[Export, ...], kept: tuple[Export, ...]) -> _Wanted | None:
        """Only the hosts of new exports are asked for their keys: another may be silent."""
        if not exports:
            return None
        if not one_machines(self._address):
            raise VolumeError(f"other hosts can't reach the volume at {self._address}: set my_ip")
        before, credentials = self.wanted, self._machine.credentials
        names = {export.host: before.tls_names[export.host] for export in kept if before}
        for host in {export.host for export in exports if export not in kept}:
            credentials.certify()
            names[host] = credentials.name_of(host)
        if before and (kept or self._listener):
            port = before.port
        else:
            self._unlisten()
            port = self._listen_anywhere()
        return _Wanted(exports=tuple(sorted(exports, key=lambda export: export.name)), tls_names=names, port=port)

    def _become(self, wanted: _Wanted | None) -> None:
        if wanted != self.wanted:
            if wanted is None:
                self._file.unlink(missing_ok=True)
                offload(atomic_file.sync_folder, self._file.parent)
            else:
                offload(write_with_reserve, self._file, msgspec.json.encode(wanted))
            self.wanted, self._settled = wanted, False
            crash_point("host.volume.exports_recorded")
        self._settle()

    def _restart(self) -> None:
        with self.lock:
            if self.wanted and self.daemon.pid is None and not self._last_direct:
                LOG.warning("%s: volume %s: restarting its storage daemon", self._machine.host, self._id)
            self._settle()

    @property
    def _direct(self) -> direct.DirectDisk | None:
        return self._last_direct if self._last_direct and self._last_direct.is_tracked() else None

    def _is_only_writer(self, export_name: str) -> bool:
        return self.wanted is not None and self.wanted.exports == (Export(name=export_name, host=self._machine.host),)

    def _stop_daemon(self, graceful_s: float) -> None:
        self._settled = False
        self.daemon.stop(graceful_s)
        self._local_socket.unlink(missing_ok=True)
        self._disk.refuse_other_writer()

    def _settle(self) -> None:
        if self._direct:
            if self.wanted and self._is_only_writer(self._direct.state.export_name):
                self._relayed, self._settled = self.wanted.exports[0], True
                return
            self._direct.release()
        self._last_direct = None
        if not (self.wanted and self.daemon.pid and (self._settled or self._serves(self.wanted))):
            self._stop_daemon(GRACEFUL_S)
            if self.wanted and self.wanted.exports == (self._relayed,):
                self._start_local(self.wanted)
            elif self.wanted:
                self._start(self.wanted)
            else:
                self._unlisten()
        self._settled = True

    def _serves(self, wanted: _Wanted) -> bool:
        """Return whether the running daemon has the wanted exports on the right socket."""
        is_local = self._local_socket.exists()
        try:
            if not is_local:
                self.daemon.execute("qom-list", {"path": "/objects/hosts"})
            found = self.daemon.export_ids()
        except (VolumeError, OSError):
            return False
        if found != {arguments["id"] for _, arguments in self._commands(wanted, is_local)}:
            return False
        if is_local:  # An earlier run of the agent may have started it.
            self._relayed = wanted.exports[0]
        return is_local or wanted.exports != (self._relayed,)

    def _commands(self, wanted: _Wanted, is_local: bool = False) -> list[Command]:
        """Return the commands that add the exports, whose IDs include a digest of the daemon's configuration.

        An export flushes every write, because QEMU's connector would hide the loss of cached writes in a restart. A
        relay replays such writes, so each export has a second name for relays that flushes only on request."""
        configuration = msgspec.json.encode([self._address, wanted, is_local], order="sorted")
        digest = hashlib.sha256(configuration).hexdigest()[:24]
        variants = [
            {"name": export.name + suffix, "writable": not export.read_only, "writethrough": not suffix}
            for export in wanted.exports
            for suffix in ("", CACHED_SUFFIX)
        ]
        return [
            ("block-export-add", {"type": "nbd", "node-name": NODE, "id": f"e{number}-{digest}", **variant})
            for number, variant in enumerate(variants)
        ]

    def _start_local(self, wanted: _Wanted) -> None:
        """Start a daemon on the UNIX socket, which gets its name only after the exports exist."""
        self._unlisten()  # A relay that waits at the TCP port must try again.
        ownership.passage(self._local_socket.parent)
        unready = self._local_socket.with_suffix(".new")
        try:
            with (
                storage_daemon.listen_at(unready, self._machine.owner) as listener,
                self._disk.opened() as (node, disk),
            ):
                server = f"addr.type=fd,addr.str={listener.fileno()}"
                arguments = ["--blockdev", _blockdev(node), "--nbd-server", server]
                commands = self._commands(wanted, is_local=True)
                self.daemon.start(self._machine.owner, arguments, [disk, listener.fileno()], commands)
            self._local_socket.hardlink_to(unready)
        finally:
            unready.unlink(missing_ok=True)

    def _start(self, wanted: _Wanted) -> None:
        try:
            listener = self._listener or self._listen(wanted.port)
        except OSError as error:
            raise VolumeError(
                f"cannot listen on port {wanted.port} at {self._address}: {error.strerror}: free that port"
            ) from error
        hosts = sorted({wanted.tls_names[export.host] for export in wanted.exports})
        rules = [{"match": f"CN={name}", "policy": "allow", "format": "exact"} for name in hosts]
        # Last, for nobody gets in before it. An export that appears in the midst of a handshake fails reads (EINVAL).
        let_in = ("object-add", {"qom-type": "authz-list", "id": "hosts", "policy": "deny", "rules": rules})
        with (
            ownership.opened(self._machine.credentials.folder, os.O_DIRECTORY) as tls,
            self._disk.opened() as (node, disk),
        ):
            arguments = [
                *storage_daemon.tls_object(tls, "server"),
                *("--blockdev", _blockdev(node)),
                *("--nbd-server", f"addr.type=fd,addr.str={listener.fileno()},tls-creds=tls,tls-authz=hosts"),
            ]
            descriptors = [tls, disk, listener.fileno()]
            self.daemon.start(self._machine.owner, arguments, descriptors, [*self._commands(wanted), let_in])

    def _listen_anywhere(self) -> int:
        free = list(set(CONF.volume_ports).difference(*(ports() for ports in self._machine.reserved_ports)))
        for port in random.sample(free, len(free)):
            try:
                self._listen(port)
                return port
            except OSError as error:
                if error.errno != errno.EADDRINUSE:
                    raise VolumeError(
                        f"the volume can't be served at {self._address}: {error.strerror}: check my_ip"
                    ) from error
        raise VolumeError("no port is free to export the volume: widen volume_ports")

    def _listen(self, port: int) -> socket.socket:
        family = socket.AF_INET6 if ":" in self._address else socket.AF_INET
        listener = socket.socket(family)
        try:
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            # QEMU 7.2 does not set it, and each read in TLS would wait 40 ms for an acknowledgement.
            listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            listener.bind((self._address, port))
            listener.listen(64)
        except OSError:
            listener.close()
            raise
        self._listener = listener
        return listener

    def _unlisten(self) -> None:
        if self._listener is not None:
            self._listener.close()
            self._listener = None

    def _read(self) -> _Wanted | None:
        try:
            return msgspec.json.decode(self._file.read_bytes(), type=_Wanted)
        except FileNotFoundError:
            return None
        except (OSError, msgspec.DecodeError):
            LOG.error(
                "%s: %s can't be read: hard reboot the servers that use this volume", self._machine.host, self._file
            )
            return None


def _blockdev(node: dict[str, Any]) -> str:
    return json.dumps(node | {"node-name": NODE, "discard": "unmap"})
