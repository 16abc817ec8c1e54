"""Lets a warm standby send an alert when it loses its controller. The destinations are in its copy of the database."""

from __future__ import annotations

import logging
import sqlite3
from contextlib import closing, suppress

import msgspec

from nova0.alerting.alerter import Alerter, Destination, State
from nova0.alerting.message import Item
from nova0.mesh.bus import Status
from nova0.objects.redundancy import promotion_advice
from nova0.replica import destinations
from nova0.replica.store_copy import Files, Record
from nova0.system import atomic_file
from nova0.system.threads import offload

LOG = logging.getLogger(__name__)
_HAS_TABLE = "SELECT 1 FROM sqlite_master WHERE name = 'alert_destination'"
_ROWS = "SELECT * FROM alert_destination"


def saved_state(files: Files) -> State:
    """Return the standby's alerts, or none if their file is absent or damaged."""
    with suppress(FileNotFoundError, msgspec.DecodeError):
        return msgspec.json.decode(files.alerts.read_bytes(), type=State)
    return State()


class ControllerWatch:
    def __init__(self, host: str, files: Files) -> None:
        self._host, self._files = host, files
        self.alerter = Alerter(host, saved_state(files), self._save)

    def update(self, record: Record, status: Status, *, is_usable: bool) -> None:
        """Take the controller's status. One that was shut down, or was never seen, gets time to start."""
        restore = f"run `nova0 up` on it; if it is lost, restore its backup, because {self._host} cannot be promoted"
        lost = Item(
            id=f"controller-{record.controller}",
            check="controller",
            host=record.controller,
            what=f"the controller is unreachable from its standby {self._host}",
            remedy=promotion_advice(record.controller, self._host) if is_usable else restore,
            title=f"Controller {record.controller} is unreachable from its standby",
        )
        found = [] if status in (Status.UP, Status.SUSPECT) else [lost]
        self.alerter.update(offload(self._destinations, record), found, () if status is Status.DOWN else [lost.id])

    def _destinations(self, record: Record) -> list[Destination]:
        if record.keys is None:  # The first copy is not complete.
            return []
        uri = f"{self._files.current(record).absolute().as_uri()}?immutable=1"
        with closing(sqlite3.connect(uri, uri=True)) as copy:
            copy.row_factory = sqlite3.Row
            rows = [dict(row) for row in copy.execute(_ROWS)] if copy.execute(_HAS_TABLE).fetchone() else []
        return destinations.from_rows(rows, record.keys.files.get(destinations.KEY_FILE, b""))

    def _save(self, state: State) -> bool:
        try:
            offload(atomic_file.write, self._files.alerts, msgspec.json.encode(state))
        except OSError as error:
            LOG.warning("cannot save the pending alerts: %s", error)
            return False
        return True
