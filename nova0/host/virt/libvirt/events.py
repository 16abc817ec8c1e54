"""libvirt's lifecycle events as the driver's: received on libvirt's thread, handled in the loop."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from nova0.host.virt.driver import GuestEvent
from nova0.host.virt.libvirt.library import libvirt
from nova0.system import threads

KINDS = {  # VIR_DOMAIN_EVENT_...
    2: "started",
    3: "paused",  # SUSPENDED
    4: "resumed",
    5: "stopped",
    8: "crashed",
}
SHUTDOWN_BY_GUEST = (6, 1)  # VIR_DOMAIN_EVENT_SHUTDOWN with the detail GUEST comes just before "stopped".
CRASHES = (2, 5)  # details of "stopped": CRASHED, FAILED


def kind(event: int, detail: int) -> str | None:
    """Our word for a lifecycle event; None for what is no change of power (defined, undefined ...)."""
    if KINDS.get(event) == "stopped" and detail in CRASHES:
        return "crashed"
    return KINDS.get(event)


class Events:
    """Tells `heard` about guests for whose uuid `ours` says yes. `paused` holds the uuids known to be
    paused: libvirt says "resumed" also of a guest that merely starts."""

    def __init__(self, ours: Callable[[str], bool], heard: Callable[[GuestEvent], None]) -> None:
        self._ours, self._received = ours, heard
        self.paused: set[str] = set()
        self._shutting_down: set[str] = set()  # Only libvirt's thread uses this.
        self._mailbox = threads.Mailbox(self._tell)

    def subscribe(self, conn: Any) -> None:
        """For every new connection; runs on a real thread."""
        conn.domainEventRegisterAny(None, libvirt.VIR_DOMAIN_EVENT_ID_LIFECYCLE, self._on_libvirt_thread, None)

    def close(self) -> None:
        self._mailbox.close()

    def _on_libvirt_thread(self, conn: Any, domain: Any, event: int, detail: int, opaque: Any) -> None:
        word = kind(event, detail)
        if (event, detail) == SHUTDOWN_BY_GUEST:
            self._shutting_down.add(domain.UUIDString())
        elif word is not None:
            uuid = domain.UUIDString()
            by_guest = word == "stopped" and uuid in self._shutting_down
            self._shutting_down.discard(uuid)
            self._mailbox.post(uuid, word, by_guest)

    def _tell(self, uuid: str, word: str, by_guest: bool = False) -> None:
        if word == "resumed" and uuid not in self.paused:
            return
        if word == "paused":
            self.paused.add(uuid)
        else:
            self.paused.discard(uuid)
        if self._ours(uuid):
            self._received(GuestEvent(uuid=uuid, kind=word, by_guest=by_guest))
