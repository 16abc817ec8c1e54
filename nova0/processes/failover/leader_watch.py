"""Lets a controller send alerts that no leader can send: the lack of a leader, and a follower's closed API port.

The destinations are kept in a file, because the database is the usual cause. Of the controllers that can reach each
other, only the first by name reports the lack of a leader, and it also reports the end.
"""

from __future__ import annotations

import logging
import math
from contextlib import suppress
from pathlib import Path
from typing import Any

import msgspec

from nova0 import __version__
from nova0.alerting.alerter import Alerter, State
from nova0.alerting.message import Item
from nova0.mesh.members import Member, Status
from nova0.objects.redundancy import Problem
from nova0.replica import destinations
from nova0.system import atomic_file
from nova0.system.clock import ticks
from nova0.system.threads import offload

LOG = logging.getLogger(__name__)
FILE = "leader-watch.json"
GRACE_S = 45.0  # With the alerter's own wait, this outlasts a failover of the database and the takeover after it.
NO_LEADER = "no-leader"


class _Saved(msgspec.Struct):
    rows: list[dict[str, Any]] = []  # The URLs stay sealed.
    alerts: State = msgspec.field(default_factory=State)


class LeaderWatch:
    def __init__(self, host: str, state_dir: Path) -> None:
        self._host, self._state_dir, self._saved = host, state_dir, _Saved()
        with suppress(FileNotFoundError, msgspec.DecodeError):
            self._saved = msgspec.json.decode((state_dir / FILE).read_bytes(), type=_Saved)
        self._vacant_since, self._is_saved = math.inf, True
        self.alerter = Alerter(host, self._saved.alerts, self._save)

    def keep_destinations(self, rows: list[dict[str, Any]]) -> None:
        if rows != self._saved.rows or not self._is_saved:
            self._saved.rows = rows
            self._save(self._saved.alerts)

    def update(self, members: list[Member], *, has_leader: bool, error: str, api: Problem | None) -> None:
        """Take the nodes of the mesh, the reason why this controller cannot lead, and the state of its API port."""
        self._vacant_since = math.inf if has_leader else min(self._vacant_since, ticks())
        others = [one for one in members if "controller" in one.roles and one.host != self._host]
        alive = [one for one in others if one.status in (Status.UP, Status.SUSPECT)]
        # A controller of another version may not have this watch.
        is_first = not any(one.host < self._host and one.version == __version__ for one in alive)
        is_open = any(one.id == NO_LEADER for one in self.alerter.issues)
        found = []
        if not has_leader and (is_open or (is_first and ticks() - self._vacant_since >= GRACE_S)):
            found.append(self._no_leader(error, is_isolated=bool(others) and not alive))
        if api:
            found.append(
                Item(id=f"api-{api.key}", check="api", host=api.host, what=api.what, remedy=api.remedy, title=api.title)
            )
        if found or not self.alerter.is_idle:
            was_shut_down = not error and others and all(one.status is Status.LEFT for one in others)
            key_file = self._state_dir / destinations.KEY_FILE
            known = destinations.from_rows(self._saved.rows, key_file.read_bytes() if key_file.exists() else b"")
            self.alerter.update(known, found, [NO_LEADER] if was_shut_down else [])

    def _no_leader(self, error: str, *, is_isolated: bool) -> Item:
        what = "no controller leads, so the API and all operations have stopped"
        title = "The cloud has no leader: the API is down"
        if is_isolated:
            title = f"The cloud has no leader, or {self._host} is cut off from it"
            what = f"no controller leads, or {self._host} is cut off from the others"
        return Item(
            id=NO_LEADER,
            check="controller",
            host="cloud",
            what=f"{what} ({error})" if error else what,
            remedy=f"start the missing machines and the database; `nova0 controllers` on {self._host} shows the cause",
            title=title,
        )

    def _save(self, state: State) -> bool:
        self._saved.alerts, self._is_saved = state, False
        try:
            offload(atomic_file.write, self._state_dir / FILE, msgspec.json.encode(self._saved))
        except OSError as error:
            LOG.warning("cannot save the alert destinations and the pending alerts: %s", error)
        else:
            self._is_saved = True
        return self._is_saved
