"""`nova0 doctor` on this machine, for an administrator who is elsewhere."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import gevent
import msgspec

from nova0.config import CONF
from nova0.drivers.findings import BLOCKS, OK, WARNING, Finding
from nova0.objects.diagnostics import MOST_CHECKS, Check, CheckState
from nova0.objects.fields import one_line
from nova0.system import programs

WITHIN_S = 45.0  # less than its call may take
_STATES: dict[str, CheckState] = {OK: "ok", WARNING: "warning", BLOCKS: "failed"}


class Doctor:
    """The command runs as a child, for its checks block and belong to the command line. One runs at a time: who asks
    meanwhile gets its answer."""

    def __init__(self, host: str, state_dir: Path, driver: str) -> None:
        self._host = host
        self._options = {"NOVA0_HOST": host, "NOVA0_STATE_PATH": str(state_dir), "NOVA0_COMPUTE_DRIVER": driver}
        self._running: gevent.Greenlet | None = None

    def checks(self) -> list[Check]:
        """That the command itself fails is a check that has failed."""
        if self._running is None or self._running.dead:
            self._running = gevent.spawn(self._run)
        found: list[Check] = self._running.get()
        return found

    def _run(self) -> list[Check]:
        files = getattr(CONF, "config_file", [])
        named = ["--config-file", *files] if len(files) == 1 else []  # several are the usual ones
        command = [sys.executable, "-P", "-m", "nova0.cli.main", *named, "doctor", "--json"]
        try:
            done = programs.run(command, env=os.environ | self._options, timeout_s=WITHIN_S)
            findings = msgspec.json.decode(done.stdout, type=list[Finding])
        except subprocess.TimeoutExpired:
            return self._failed(f"the checks did not finish within {WITHIN_S:g} s")
        except OSError as error:
            return self._failed(f"the checks could not be started: {error}")
        except msgspec.MsgspecError:
            return self._failed(
                f"the checks exited with status {done.returncode}: {done.stderr.strip().rpartition(os.linesep)[2]}"
            )
        return [
            Check(
                name=one_line(one.subject),
                state=_STATES.get(one.level, "warning"),
                text=one_line(one.found),
                remedy=one_line(one.remedy) or None,
            )
            for one in findings[:MOST_CHECKS]
        ]

    def _failed(self, why: str) -> list[Check]:
        return [Check(name="doctor", state="failed", text=one_line(why), remedy=f"run `nova0 doctor` on {self._host}")]
