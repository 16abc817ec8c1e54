"""What happens to servers, as the API shows it: created, active, stopped, deleted, failed, with name and host.

The compute API is polled each second for what changed since.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import Any

from nova0.cli.cloud.cloud import Cloud
from nova0.cli.failure import Failure

EACH_S = 1.0
_SAID = {"ACTIVE": "active", "SHUTOFF": "stopped", "PAUSED": "paused", "ERROR": "failed", "DELETED": "deleted"}


class ServerEvents:
    """`networks`: id -> name, of those seen so far."""

    def __init__(self, cloud: Cloud) -> None:
        self._cloud = cloud
        self._query = {"all_tenants": "true"} if cloud.is_admin else {}
        self._known: dict[str, tuple[str, str]] = {}  # id -> status, host
        self._since = ""
        self.networks: dict[str, str] = {}
        self.unnamed = True  # whether names are wanted that are not known yet

    def follow(self) -> Iterator[dict[str, Any]]:
        """Without end: {"event": "server", "what", "name", "id", "host", "detail"}. What is there already is no event.
        While the controller is away nothing comes; what happened is told when it is back."""
        there = False
        while True:
            try:
                changes = list(self._changes())
                if there:
                    yield from changes
                there = True
                if self.unnamed:
                    found = self._cloud.get("network", "/networks")["networks"]
                    self.networks, self.unnamed = {network["id"]: network["name"] for network in found}, False
            except Failure:
                pass  # it is asked again
            time.sleep(EACH_S)  # polling: as any client of the compute API

    def _changes(self) -> Iterator[dict[str, Any]]:
        query = self._query | ({"changes-since": self._since} if self._since else {})
        found = list(self._cloud.pages("compute", "/servers/detail", "servers", **query))
        for server in sorted(found, key=lambda server: str(server["updated"])):
            before, host = self._known.get(server["id"], ("", ""))
            status = self._note(server)
            if not before and status == "DELETED":  # long ago, or too quick to be seen
                continue
            if not before:
                yield _event("created", server, host)
            if status != before and status in _SAID:
                yield _event(_SAID[status], server, host)
            if status == "DELETED":
                del self._known[server["id"]]

    def _note(self, server: dict[str, Any]) -> str:
        """Its status now."""
        self._since = max(self._since, str(server["updated"]))
        host = server.get("OS-EXT-SRV-ATTR:host") or self._known.get(server["id"], ("", ""))[1]
        self._known[server["id"]] = str(server["status"]), str(host)
        return str(server["status"])


def _event(what: str, server: dict[str, Any], host: str) -> dict[str, Any]:
    detail = (server.get("fault") or {}).get("message") if what == "failed" else None
    host = server.get("OS-EXT-SRV-ATTR:host") or host
    return {"event": "server", "what": what, "name": server["name"], "id": server["id"], "host": host, "detail": detail}
