"""Names the files and ports of the Ceph add-on, and finds its daemons."""

from __future__ import annotations

import shutil
from pathlib import Path

from nova0.system.daemons import Daemon

MONITOR_PORT, PORTS = 3300, range(6800, 6816)  # The OSD and the manager choose free ports from this range.
KINDS = ("osd", "mgr", "mon")  # They stop in this order, so that the OSD can still notify the monitor.
STOP_TIMEOUT_S = 30.0
PEERING_S = 4  # The monitor outlives its OSD by this time, in which the other OSDs take over without an election.
USER = "ceph"


def root(state_dir: Path) -> Path:
    return state_dir / "ceph"


def plan_file(state_dir: Path) -> Path:
    return root(state_dir) / "plan.json"


def conf_file(state_dir: Path) -> Path:
    return root(state_dir) / "ceph.conf"


def member_ids(state_dir: Path) -> list[str]:
    """Return the members that have a directory on this host."""
    return sorted(path.name for path in root(state_dir).glob("*-*-*-*-*"))


def daemon(state_dir: Path, member_id: str, kind: str) -> Daemon:
    """Return a daemon by the argument that names its data. A running `--mkfs` has another directory."""
    return Daemon.with_argument(f"--{kind}-data={root(state_dir) / member_id / kind}")


def ports(state_dir: Path) -> list[tuple[str, int]]:
    return [("tcp", port) for port in (MONITOR_PORT, *PORTS)] if member_ids(state_dir) else []


def stop_all(state_dir: Path) -> list[str]:
    """Stop the daemons and keep their data. Return a line for each. Raise OSError."""
    stopped = []
    for one, kind in ((daemon(state_dir, id, kind), kind) for id in member_ids(state_dir) for kind in KINDS):
        if one.pid():
            one.stop(STOP_TIMEOUT_S)
            stopped.append(f"the daemon ceph-{kind}")
    return stopped


def remove_settings(state_dir: Path) -> None:
    """Delete the keys and the configuration once no member remains."""
    if root(state_dir).exists() and not member_ids(state_dir):
        shutil.rmtree(root(state_dir))
