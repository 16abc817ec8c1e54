"""Runs on the leader, and keeps the data files of all controllers the same."""

from __future__ import annotations

import logging
from collections.abc import Callable
from contextlib import suppress

import gevent
from gevent.event import Event
from gevent.pool import Group

from nova0.controller.data_files import references
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.store import Store, StoreUnavailable
from nova0.controller.replication import data_files
from nova0.controller.replication.completeness import Completeness
from nova0.mesh.bus import Bus, Member, Status
from nova0.mesh.errors import MeshError, Unreachable
from nova0.replica import keys
from nova0.replica.directory import Directory
from nova0.rpcapi.replication import ControllerAPI
from nova0.system.threads import offload

LOG = logging.getLogger(__name__)
COMPARE_INTERVAL_S = 30.0
RETRY_INTERVAL_S = 2.0
OTHER_COPIES_S = 1.0  # After the first copy, an upload waits this long for the remaining ones.
CATCH_UP_S = 30.0


class Followers:
    """`hosts` returns the names of the other controllers, whether they are up or not."""

    def __init__(
        self, store: Store, bus: Bus, local: Directory, hosts: Callable[[], list[str]], completeness: Completeness
    ) -> None:
        self._store, self._bus, self._local, self._hosts = store, bus, local, hosts
        self._completeness, self._attempted = completeness, set[str]()
        self._wakeups: dict[str, Event] = {}
        self._greenlets = Group()

    def start(self) -> None:
        self._completeness.publish()
        self._bus.on_member(self._member_changed)
        for host in self._hosts():
            self._wake(host)

    def stop(self) -> None:
        self._greenlets.kill()

    def catch_up(self) -> None:
        """Wait until this controller has downloaded the files that it lacks, or no follower can supply them."""
        lacking = self._store.read(lambda: references.files(DATABASE))
        with gevent.Timeout(CATCH_UP_S, False):
            while lacking := offload(self._absent, lacking):
                if self._attempted.issuperset(self._hosts()):
                    break
                gevent.sleep(0.1)
        if lacking := offload(self._absent, lacking):
            LOG.error(
                "this leader lacks %d data files: start the other controllers, and see `nova0 doctor`", len(lacking)
            )

    def copy(self, name: str) -> None:
        """Send a new file to all other controllers. Raises Unreachable if there are some, and none has stored it."""
        transfers = {host: self._greenlets.spawn(self._send, host, name) for host in self._hosts()}
        if transfers and not any(one.value is True for one in gevent.iwait(list(transfers.values()))):
            raise Unreachable("no other controller has stored the file")
        gevent.joinall(list(transfers.values()), timeout=OTHER_COPIES_S)
        for host in self._hosts():
            transfer = transfers.get(host)
            if transfer is None or transfer.value is not True:
                if self._completeness.has_all(host) and (transfer is None or transfer.dead):
                    self._wake(host)
                self._completeness.lacks(host, name)
        try:
            self._completeness.publish()
        except StoreUnavailable as error:
            raise Unreachable(error.message) from error

    def _absent(self, names: set[str]) -> set[str]:
        return {name for name in names if not (self._local.root / name).exists()}

    def _send(self, host: str, name: str) -> bool:
        try:
            data_files.send(self._local, host, self._bus.stub(ControllerAPI, host), name)
        except (MeshError, OSError) as error:
            LOG.warning("%s was not copied to %s: %s", name, host, error)
            return False
        if not self._completeness.has_all(host):
            self._completeness.received(host, [name])
            self._try_publishing()
        return True

    def _try_publishing(self) -> None:
        with suppress(StoreUnavailable):  # The next upload or comparison tries again.
            self._completeness.publish()

    def _member_changed(self, member: Member, before: Status) -> None:
        if "controller" in member.roles and member.status is Status.UP:
            self._wake(member.host)

    def _wake(self, host: str) -> None:
        if host not in self._wakeups:
            self._wakeups[host] = Event()
            self._greenlets.spawn(self._compare_forever, host)
        self._wakeups[host].set()

    def _compare_forever(self, host: str) -> None:
        wakeup, logged = self._wakeups[host], ""
        while True:
            wakeup.clear()
            if host not in self._hosts():  # It has not finished joining, or it was removed.
                self._completeness.compared(host, is_equal=False)
                gevent.sleep(RETRY_INTERVAL_S / 4)
                continue
            try:
                error = self._compare(host)
            except (MeshError, StoreUnavailable, OSError) as failure:
                error = str(failure)
            self._attempted.add(host)
            self._completeness.compared(host, is_equal=not error)
            self._try_publishing()
            if error and not logged:
                LOG.warning("cannot compare data files with %s: %s; retrying", host, error)
            logged = error
            wakeup.wait(COMPARE_INTERVAL_S if self._completeness.has_all(host) else RETRY_INTERVAL_S)

    def _compare(self, host: str) -> str:
        """Give both controllers the same files, and return why that failed, or ""."""
        remote, unsent = self._bus.stub(ControllerAPI, host), self._completeness.unsent(host)
        comparison, files = (
            data_files.Synchronization(self._store, self._local, host, remote),
            keys.read(self._local.root),
        )
        try:
            comparison.compare(unsent)
        finally:
            for other in set(self._hosts()) - {host} if comparison.has_downloaded else ():
                self._completeness.compared(other, is_equal=False)
                self._wake(other)
        self._attempted.add(host)
        if comparison.outgoing:
            self._completeness.compared(host, is_equal=False)
        self._completeness.publish()
        comparison.send()
        if not comparison.error:
            self._completeness.received(host, unsent)
            remote.synchronized({name: body for name, body in files.items() if name.startswith("mesh/")})
        return comparison.error
