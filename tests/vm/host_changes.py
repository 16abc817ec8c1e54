"""Runs the demo in a fresh system, and fails if it changes something there that ports-and-files.md does not list."""

import hashlib
import os
import re
import subprocess
import sys
from contextlib import suppress
from fnmatch import fnmatch
from pathlib import Path

PAGE = Path("docs/reference/ports-and-files.md")
# These values change by themselves, and these paths belong to the system's own services.
_IGNORED = (
    *("/proc/sys/fs/*-nr", "/proc/sys/fs/*-state", "/proc/sys/fs/quota/*", "/proc/sys/kernel/random/*"),
    *("/proc/sys/kernel/ns_last_pid", "/proc/sys/kernel/pty/nr", "/proc/sys/net/netfilter/nf_conntrack_count"),
    *("/proc/sys/kernel/perf_event_max_sample_rate", "/dev/pts/*", "/run/systemd/*", "/run/udev/*", "/run/log/*"),
)


def snapshot():
    """Return the owner, mode and contents of each file, the value of each sysctl, and the names of the cgroups."""
    found = {}
    for top in ("/dev", "/etc", "/run", "/proc/sys", "/sys/fs/cgroup"):
        for directory, directories, files in os.walk(top):
            for name in directories + files * (top != "/sys/fs/cgroup"):
                with suppress(OSError):
                    status, data = (path := Path(directory, name)).lstat(), b""
                    if path.is_symlink():
                        data = bytes(path.readlink())
                    elif path.is_file() and status.st_mode & 0o444:
                        data = path.read_bytes()
                    found[str(path)] = (status.st_uid, status.st_gid, status.st_mode, hashlib.sha256(data).hexdigest())
    return {path: value for path, value in found.items() if not any(fnmatch(path, one) for one in _IGNORED)}


def listed():
    """Return the path patterns that the manual lists, each with whether it remains after a purge."""
    rows = [line.split("|") for line in PAGE.read_text().partition("## Changes to the host")[2].splitlines()]
    return {one: row[3].strip() != "no" for row in rows if len(row) == 5 for one in re.findall("`(/.*?)`", row[1])}


def unlisted(before, now, patterns):
    changed = (path for path in before | now if before.get(path) != now.get(path))
    return sorted(
        path for path in changed if not any(fnmatch(path, one) or fnmatch(path, f"{one}/*") for one in patterns)
    )


def main():
    def run(line):
        subprocess.run(line, shell=True, check=True, stdin=subprocess.DEVNULL)

    run("ip link set lo up && mount -t tmpfs shm /dev/shm && mkdir -p /srv/media")
    before, patterns = snapshot(), listed()
    run("NOVA0_COMPUTE_DRIVER=libvirt,lxc scripts/demo")
    run("nova0 share create media /srv/media && nova0 volume create data 1")
    run("nova0 image add /srv/tiny.tar --name system")
    run("nova0 launch system box --share media --volume data:/data && nova0 snapshot create box one")
    during = unlisted(before, snapshot(), patterns)
    run("scripts/demo --down --purge")
    after = unlisted(before, snapshot(), [one for one, stays in patterns.items() if stays])
    print(*(f"while the cloud runs: {one}" for one in during), *(f"after the purge: {one}" for one in after), sep="\n")
    return bool(during or after)


if __name__ == "__main__":
    sys.exit(main())
