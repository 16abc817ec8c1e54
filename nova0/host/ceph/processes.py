"""Starts, adopts and restarts one Ceph daemon."""

from __future__ import annotations

import os
import subprocess
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from nova0.host.ceph import layout
from nova0.host.ceph.units import Units
from nova0.host.network.requirements import ENVIRONMENT
from nova0.objects.errors import VolumeError
from nova0.objects.fields import one_line
from nova0.system import log_files
from nova0.system.daemons import Handle

AS_CEPH = ("setpriv", f"--reuid={layout.USER}", f"--regid={layout.USER}", "--clear-groups", "--no-new-privs")
STEADY_S, MAX_RETRY_S, MAX_QUICK_EXITS = 60.0, 30.0, 3


class CephDaemon:
    """A daemon that outlives the agent. `error` says why it does not run steadily, or is empty."""

    def __init__(self, state_dir: Path, member_id: str, kind: str) -> None:
        self.kind, self.error, self.units = kind, "", Units(member_id)
        self._daemon, self._log = layout.daemon(state_dir, member_id, kind), state_dir / f"log/ceph-{kind}.log"
        self._handle: Handle | None = None
        self._started_at, self._quick_exits = float("-inf"), 0

    def keep_running(self, command: Callable[[], list[str]]) -> None:
        """Start the daemon unless it runs, or has exited too recently. `command` may raise VolumeError or OSError."""
        age_s = time.monotonic() - self._started_at
        if self._handle and not self._handle.has_exited():
            if age_s > STEADY_S:
                self.error, self._quick_exits = "", 0
            self._limit_log()
            return
        if self._handle:
            self.close()
            self._quick_exits += age_s < STEADY_S
            if self._quick_exits >= MAX_QUICK_EXITS:
                self.error = f"ceph-{self.kind} keeps exiting: see {self._log}"
        if age_s >= min(2**self._quick_exits, MAX_RETRY_S):
            if self.kind == "osd":
                self.units.add_delay()
            try:
                self._handle = self._adopt() or self._start(command())
            except (VolumeError, OSError) as error:
                self._started_at, self._quick_exits = time.monotonic(), self._quick_exits + 1
                self.error = one_line(f"ceph-{self.kind} cannot start: {getattr(error, 'message', error)}")

    def is_outdated(self) -> bool:
        """Return whether the package manager has replaced the program since the daemon started."""
        with suppress(OSError):
            return bool(self._handle and os.readlink(f"/proc/{self._handle.pid}/exe").endswith(" (deleted)"))
        return False

    def stop(self) -> None:
        """Stop the daemon. After an OSD, also wait until the other OSDs have taken over its data."""
        was_running = bool(self._daemon.pid())
        if self._handle:  # It may not have executed Ceph's program yet.
            self._handle.stop(layout.STOP_TIMEOUT_S)
        self.close()
        self._daemon.stop(layout.STOP_TIMEOUT_S)
        if self.kind == "osd" and was_running:
            time.sleep(layout.PEERING_S)
        self.error, self._started_at, self._quick_exits = "", float("-inf"), 0

    def close(self) -> None:
        """Stop watching the daemon, and leave it running."""
        if self._handle:
            self._handle.close()
        self._handle = None

    def _adopt(self) -> Handle | None:
        return self._daemon.adopt(pid) if (pid := self._daemon.pid()) else None

    def _start(self, command: list[str]) -> Handle:
        self._started_at = time.monotonic()
        self._log.parent.mkdir(exist_ok=True)
        with open(self._log, "ab", opener=log_files.opener) as log:
            # Debian 13's OSD finds its plug-ins only from the root directory.
            process = subprocess.Popen(
                [*self.units.scope(self.kind), *AS_CEPH, *command],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                cwd="/",
                env=ENVIRONMENT,
                start_new_session=True,
            )
        return Handle(process.pid)

    def _limit_log(self) -> None:
        with suppress(OSError):
            if self._log.stat().st_size > log_files.MAX_BYTES:  # The daemon appends, so it needs no signal.
                os.truncate(self._log, 0)
