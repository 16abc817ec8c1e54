"""Lets a warm standby send an alert when it loses its controller. The destinations are in its copy of the database."""

from __future__ import annotations

import logging
import sqlite3
from contextlib import closing, suppress

import msgspec
from cryptography.fernet import Fernet, InvalidToken

from nova0.alerting.alerter import Alerter, Destination, State
from nova0.alerting.message import Item
from nova0.mesh.bus import Status
from nova0.replica.store_copy import Files, Record
from nova0.system import atomic_file
from nova0.system.threads import offload

LOG = logging.getLogger(__name__)
_HAS_TABLE = "SELECT 1 FROM sqlite_master WHERE name = 'alert_destination'"
_DESTINATIONS = "SELECT id, name, sealed_url, muted_until FROM alert_destination WHERE heartbeat_s = 0"


def saved_state(files: Files) -> State:
    """Return the standby's alerts, or none if their file is absent or damaged."""
    with suppress(FileNotFoundError, msgspec.DecodeError):
        return msgspec.json.decode(files.alerts.read_bytes(), type=State)
    return State()


class ControllerWatch:
    def __init__(self, host: str, files: Files) -> None:
        self._host, self._files = host, files
        self.alerter = Alerter(host, saved_state(files), self._save)

    def update(self, record: Record, status: Status) -> None:
        """Take the controller's status. One that was shut down, or was never seen, gets time to start."""
        lost = Item(
            id=f"controller-{record.controller}",
            check="controller",
            host=record.controller,
            what=f"the controller is unreachable from its standby {self._host}",
            remedy=f"start it; if it is lost, power it off and run `nova0 standby promote` on {self._host}",
        )
        found = [] if status in (Status.UP, Status.SUSPECT) else [lost]
        self.alerter.update(offload(self._destinations, record), found, () if status is Status.DOWN else [lost.id])

    def _destinations(self, record: Record) -> list[Destination]:
        if record.keys is None:  # The first copy is not complete.
            return []
        key = record.keys.files.get("secrets/credential.key", b"").strip()

        def opened(sealed: str) -> str | None:
            with suppress(ValueError, InvalidToken):
                return Fernet(key).decrypt(sealed).decode()
            return None

        with closing(
            sqlite3.connect(f"{self._files.current(record).absolute().as_uri()}?immutable=1", uri=True)
        ) as copy:
            rows = copy.execute(_DESTINATIONS).fetchall() if copy.execute(_HAS_TABLE).fetchone() else []
        return [Destination(id, name, opened(sealed), muted_until=muted) for id, name, sealed, muted in rows]

    def _save(self, state: State) -> bool:
        try:
            offload(atomic_file.write, self._files.alerts, msgspec.json.encode(state))
        except OSError as error:
            LOG.warning("cannot save the pending alerts: %s", error)
            return False
        return True
