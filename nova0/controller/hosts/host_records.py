"""What hosts reported of themselves, read from the store: a record that cannot be read takes out its host alone."""

from __future__ import annotations

import contextlib
import logging
import threading
from typing import Any

import msgspec

from nova0.controller.db.compute_tables import HostRow
from nova0.controller.db.sql.connection import DATABASE
from nova0.controller.db.sql.pages import TRUE
from nova0.objects.host import HostState

LOG = logging.getLogger(__name__)
_logged: dict[str, str] = {}  # host -> what is wrong with its record, said in the log already
_FIELDS = msgspec.json.Decoder(dict[str, msgspec.Raw])
_lock = threading.Lock()


def state_of(row: HostRow) -> HostState | None:
    """None where it cannot be read: logged once, with the remedy; forgotten when the host reports well again."""
    try:
        state = msgspec.convert(row.state, HostState)
    except (msgspec.ValidationError, ValueError, TypeError) as error:
        unreadable(row.host, str(error))
        return None
    if _logged:
        _logged.pop(row.host, None)
    return state


def reported(name: str, which: Any = TRUE) -> dict[str, Any]:
    """In a transaction: host -> one field of its record, unchecked, by their names; the rest is not decoded. Hosts
    whose record lacks it are left out."""
    found = {}
    for host, text in DATABASE.execute(HostRow.select(HostRow.host, HostRow.state).where(which).order_by(HostRow.host)):
        with contextlib.suppress(msgspec.MsgspecError, KeyError, RecursionError):  # `state_of` logs it
            found[host] = msgspec.json.decode(_FIELDS.decode(text)[name])
    return found


def unreadable(host: str, why: str) -> None:
    with _lock:
        if _logged.get(host) == why:
            return
        _logged[host] = why
    LOG.error(
        "host %s: its last report cannot be read (%s): nothing is placed there until it reports again; "
        "mend that host, or `nova0 evict %s` and fence it",
        *(host, why, host),
    )
