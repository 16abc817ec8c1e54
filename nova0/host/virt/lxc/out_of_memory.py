"""Reports the processes of a container that the kernel has killed for lack of memory.

The agent checks running containers. LXC runs this module as a program when a container stops, just before its cgroup is
deleted, so the module imports only the standard library.
"""

from __future__ import annotations

import os
import re
from contextlib import suppress
from pathlib import Path

# These files are in the container's directory.
COUNT = "oom-kills"  # This has the number of reported kills since the container started.
REMEDY = "oom-remedy"  # This has the command that raises the limit. Its modification time is that of the last kill.
WHAT = "out of memory, so the kernel killed a process"


def check(directory: Path, cgroup: Path) -> None:
    """Report new kills in a container's memory cgroup. Raise OSError if the cgroup does not exist."""
    is_v2 = (cgroup / "memory.max").exists()
    limit_mb = int((cgroup / ("memory.max" if is_v2 else "memory.limit_in_bytes")).read_text()) >> 20
    files = [cgroup / "memory.events"] if is_v2 else cgroup.rglob("memory.oom_control")  # Only v2 adds up the children.
    kills, reported = sum(int(count) for one in files for count in re.findall(r"\boom_kill (\d+)", one.read_text())), 0
    with suppress(FileNotFoundError, ValueError):
        reported = int((directory / COUNT).read_text())
    if kills != reported:
        (directory / COUNT).write_text(str(kills))
    if kills > reported:
        command = f"nova0 resize {directory.name} --memory {max(2 * limit_mb, 512)}M --confirm"
        (directory / REMEDY).write_text(remedy := f"raise the limit of {limit_mb} MiB with `{command}`")
        with open(directory / "console.log", "a") as log:
            log.write(f"nova0: {WHAT}: {remedy}\r\n")


def main() -> None:
    """Check the container whose hook this is. The hook's cgroup is lxc.monitor.NAME, beside the container's."""
    directory = Path(os.environ["LXC_CONFIG_FILE"]).parent
    paths = dict(line.split(":", 2)[1:] for line in Path("/proc/self/cgroup").read_text().splitlines())
    above = Path("/sys/fs/cgroup" + (f"/memory{paths['memory']}" if "memory" in paths else paths[""])).parent
    for cgroup in above.glob(f"lxc.payload.{directory.name}*"):
        check(directory, cgroup)


def remedy_if_recent(directory: Path, since: float) -> str:
    """Return the remedy if a process was killed after a Unix time, or else nothing."""
    with suppress(OSError):
        if (directory / REMEDY).stat().st_mtime > since:
            return (directory / REMEDY).read_text()
    return ""
