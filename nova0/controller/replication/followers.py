"""Runs on the leader, and keeps the data files of all controllers the same."""

from __future__ import annotations

import logging
from collections.abc import Callable

import gevent
from gevent.event import Event
from gevent.pool import Group

from nova0.controller.db.store import Store, StoreUnavailable
from nova0.controller.replication import data_files
from nova0.mesh.bus import Bus, Member, Status
from nova0.mesh.errors import MeshError, Unreachable
from nova0.replica import keys
from nova0.replica.directory import Directory
from nova0.rpcapi.replication import ControllerAPI

LOG = logging.getLogger(__name__)
COMPARE_INTERVAL_S = 30.0
RETRY_INTERVAL_S = 2.0
OTHER_COPIES_S = 1.0  # After the first copy, an upload waits this long for the remaining ones.


class Followers:
    """`hosts` returns the names of the other controllers, whether they are up or not."""

    def __init__(self, store: Store, bus: Bus, local: Directory, hosts: Callable[[], list[str]]) -> None:
        self._store, self._bus, self._local, self._hosts = store, bus, local, hosts
        self._wakeups: dict[str, Event] = {}
        self._greenlets = Group()

    def start(self) -> None:
        self._bus.on_member(self._member_changed)
        for host in self._hosts():
            self._wake(host)

    def stop(self) -> None:
        self._greenlets.kill()

    def copy(self, name: str) -> None:
        """Send a new file to all other controllers. Raises Unreachable if there are some, and none has stored it."""
        transfers = [self._greenlets.spawn(self._send, host, name) for host in self._hosts()]
        if transfers and not any(one.value is True for one in gevent.iwait(transfers)):
            raise Unreachable("no other controller has stored the file")
        gevent.joinall(transfers, timeout=OTHER_COPIES_S)

    def _send(self, host: str, name: str) -> bool:
        try:
            data_files.send(self._local, host, self._bus.stub(ControllerAPI, host), name)
        except (MeshError, OSError) as error:
            LOG.warning("%s was not copied to %s: %s", name, host, error)
            return False
        return True

    def _member_changed(self, member: Member, before: Status) -> None:
        if "controller" in member.roles and member.status is Status.UP:
            self._wake(member.host)

    def _wake(self, host: str) -> None:
        if host not in self._wakeups:
            self._wakeups[host] = Event()
            self._greenlets.spawn(self._compare_forever, host)
        self._wakeups[host].set()

    def _compare_forever(self, host: str) -> None:
        remote, wakeup, logged = self._bus.stub(ControllerAPI, host), self._wakeups[host], ""
        while True:
            wakeup.clear()
            if host not in self._hosts():  # It has not finished joining, or it was removed.
                gevent.sleep(RETRY_INTERVAL_S / 4)
                continue
            comparison = data_files.Synchronization(self._store, self._local, host, remote, remote.offer_file)
            try:
                files = keys.read(self._local.root)
                comparison.run()
                if not (error := comparison.error):
                    remote.synchronized({name: body for name, body in files.items() if name.startswith("mesh/")})
            except (MeshError, StoreUnavailable, OSError) as failure:
                error = str(failure)
            if error and not logged:
                LOG.warning("cannot compare data files with %s: %s; retrying", host, error)
            logged = error
            wakeup.wait(RETRY_INTERVAL_S if error else COMPARE_INTERVAL_S)
