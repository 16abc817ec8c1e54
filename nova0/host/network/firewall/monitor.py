"""Keep a host's report on blocked guest traffic current, by repeating the packet test when it may be outdated."""

from __future__ import annotations

import logging
import math
import time
from collections.abc import Sequence

from nova0.host.network.firewall import probe
from nova0.objects.errors import NetworkError
from nova0.objects.host import FIREWALL_BLOCKS, Trouble

LOG = logging.getLogger(__name__)
AFTER_CHANGE_BLOCKED_S = 3.0  # minimum time between tests while a path is blocked
AFTER_CHANGE_OPEN_S = 30.0  # the same while all paths are open; container engines change rules often
BLOCKED_INTERVAL_S = 60.0  # iptables-legacy sends no change events


def describe(paths: Sequence[str]) -> str:
    return f"{FIREWALL_BLOCKS} {', '.join(paths)}"


class FirewallMonitor:
    def __init__(self, host: str) -> None:
        self._host = host
        self._blocked: list[str] = []
        self._tested_at, self._is_outdated, self._error = -math.inf, True, ""

    def check(self, *, rules_changed: bool) -> None:
        """Run the packet test if it is due. A test that cannot be made is logged and keeps the previous result."""
        self._is_outdated |= rules_changed
        if self._is_outdated:
            interval_s = AFTER_CHANGE_BLOCKED_S if self._blocked else AFTER_CHANGE_OPEN_S
        else:
            interval_s = BLOCKED_INTERVAL_S if self._blocked or self._error else math.inf
        if time.monotonic() - self._tested_at < interval_s:
            return
        self._is_outdated, self._tested_at = False, time.monotonic()
        try:
            blocked = probe.blocked_paths(self._host)
        except NetworkError as error:
            if error.message != self._error:
                LOG.warning("%s", error.message)
            self._error = error.message
            return
        if blocked != self._blocked:
            LOG.warning("%s: %s", self._host, describe(blocked) if blocked else "the firewall no longer blocks guests")
        self._blocked, self._error = blocked, ""

    def troubles(self) -> list[Trouble]:
        remedy = f"run `nova0 doctor --fix` as root on {self._host}"
        return [Trouble(what=describe(self._blocked), remedy=remedy, key="host firewall")] if self._blocked else []
