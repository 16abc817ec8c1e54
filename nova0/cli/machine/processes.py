"""What runs here: the supervisor and the processes, as their files under <state_path>/run tell."""

from __future__ import annotations

import json
import os
import signal
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from nova0 import __version__
from nova0.processes import legacy_lock
from nova0.system import atomic_file

TYPE_CHECKING = False  # The supervisor imports this module, and `typing` would add to its memory.
if TYPE_CHECKING:
    from typing import Any

BUNDLES = ("controller", "host")
STOP_WITHIN_S = 20.0


def facts(state_path: Path, name: str) -> dict[str, Any] | None:
    """What a ready process says of itself: pid, ready_at, api_url, notes. None when it isn't ready; what one
    that was killed left behind does not count."""
    try:
        found: dict[str, Any] = json.loads((state_path / "run" / f"{name}.json").read_text())
    except (OSError, ValueError):
        return None
    return found if found.get("pid") and found["pid"] == holder(state_path, name) else None


def holder(state_path: Path, name: str) -> int | None:
    """pid of who holds the lock run/<name>.held ("up" is the supervisor), as run/<name>.lock names it; None when nobody
    does. A pid alone proves nothing: after an unclean end another process may have it.

    The lock itself is not tried: that would refuse it to a process that starts at this very moment."""
    run = state_path / "run"
    return _current_holder(run, name) or legacy_lock.holder(run, name)


def _current_holder(run: Path, name: str) -> int | None:
    try:
        pid = int((run / f"{name}.lock").read_text())
        lock = (run / f"{name}.held").stat()
        words = Path(f"/proc/{pid}/cmdline").read_bytes().split(b"\0")
        alive = Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
    except (OSError, ValueError, IndexError):
        return None
    if not alive:
        return None
    opened = legacy_lock.has_open(pid, lock)
    if opened is None:  # another user's process: only its command line is for us to see, and no signal reaches it
        opened = b"supervise" in b" ".join(words) if name == "up" else name.encode() in words and b"run" in words
    return pid if opened else None


def runs_other_version(state_path: Path) -> bool:
    """Return whether a running process was started by another version of nova0 than the installed one.

    Releases up to 0.1.0 did not record their version, so a missing version counts as another one.
    """
    running = (facts(state_path, name) for name in BUNDLES)
    return any(found is not None and found.get("version") != __version__ for found in running)


def forget_ended(state_path: Path) -> None:
    """Take away what processes that run no more said of themselves: a later process may come to have such a pid."""
    for name in BUNDLES:
        if holder(state_path, name) is None:
            (state_path / "run" / f"{name}.json").unlink(missing_ok=True)


def runs_unseen(state_path: Path) -> bool:
    """Whether somebody holds the supervisor's lock whom this process cannot see: one in another container, say."""
    with atomic_file.locked(state_path / "run/up.held") as free:
        return not free and holder(state_path, "up") is None


@contextmanager
def only_one(state_path: Path, name: str) -> Iterator[bool]:
    """Hold run/<name>.held, and be named in run/<name>.lock, which others may read; False when somebody else does."""
    run = state_path / "run"
    with atomic_file.locked(run / f"{name}.held") as locked:
        held = locked and legacy_lock.holder(run, name) is None
        if held:
            atomic_file.write(run / f"{name}.lock", str(os.getpid()), 0o644, sync=False)
        yield held


def stop(state_path: Path) -> list[str]:
    """End the supervisor, then processes left without one; SIGKILL as the last resort. Names of what was stopped."""
    from nova0.cli.machine import kept_token  # It loads OpenSSL, which the supervisor does not need.

    stopped = []
    for name, wait_s in (("up", STOP_WITHIN_S + 5), ("controller", STOP_WITHIN_S), ("host", STOP_WITHIN_S)):
        pid = holder(state_path, name)
        if pid is None:
            continue
        _end(state_path, name, pid, wait_s)
        stopped.append(name)
    kept_token.forget(state_path)
    return stopped


def stop_one(state_path: Path, name: str) -> None:
    """If it runs. A supervisor starts it again."""
    if pid := holder(state_path, name):
        _end(state_path, name, pid, STOP_WITHIN_S)


def _end(state_path: Path, name: str, pid: int, wait_s: float) -> None:
    for number, timeout_s in ((signal.SIGTERM, wait_s), (signal.SIGKILL, 5.0)):
        try:
            os.kill(pid, number)
        except ProcessLookupError:
            return
        deadline = time.monotonic() + timeout_s
        while time.monotonic() < deadline:
            if holder(state_path, name) != pid:
                return
            time.sleep(0.05)  # the lock of a process that is no child of ours
