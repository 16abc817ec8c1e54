"""Reads the resource usage of containers from /proc and /sys, without starting a program.

Every path that is read belongs to the host. A container controls its own mounts, and could make a path below its root
block forever.
"""

from __future__ import annotations

import os
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from nova0.host.virt.lxc import config, helper, overlay, volume_mount
from nova0.host.virt.lxc.setup import Setup
from nova0.host.virt.supervised.driver import Guest
from nova0.objects.diagnostics import MAX_FILE_SYSTEMS, FileSystem, GuestCounters

PORTS = "ports"  # start.sh reads this file, with both ends of the veth, the MAC address and the MTU of each port.
FREEZER_V1 = "freezer.state"
LOOP_MAJOR, SECTOR_BYTES = 7, 512
_PF_EXITING = 0x4  # This is a flag in /proc/PID/stat.
_PAYLOAD = "/lxc.payload."  # The name of a container's cgroup begins with this.


def of_all(guests: list[Guest]) -> dict[str, GuestCounters]:
    """Return the counters of the running containers. One that is starting or stopping is omitted."""
    traffic, found = _traffic(), {}
    for guest in guests:
        with suppress(OSError, LookupError, ValueError):
            found[guest.uuid] = _read(guest, traffic)
    return found


def of_cgroup(membership: str, cgroups: Path = config.CGROUPS) -> tuple[int, int, int]:
    """Return the vCPUs, the CPU time in nanoseconds and the memory in bytes of the container that a process is in.

    `membership` is the text of /proc/PID/cgroup. The memory excludes inactive caches. Raise OSError or LookupError.
    """
    paths = _cgroup_paths(membership)
    if (cgroups / "cgroup.controllers").exists():
        cpu = memory = f"{cgroups}{paths['']}"
        quota, cpu_ns = _text(f"{cpu}/cpu.max").split()[0], _value(f"{cpu}/cpu.stat", "usage_usec") * 1000
        used = int(_text(f"{memory}/memory.current")) - _value(f"{memory}/memory.stat", "inactive_file")
    else:
        cpu, usage, memory = (f"{cgroups}/{name}{paths[name]}" for name in ("cpu", "cpuacct", "memory"))
        quota, cpu_ns = _text(f"{cpu}/cpu.cfs_quota_us").strip(), int(_text(f"{usage}/cpuacct.usage"))
        used = int(_text(f"{memory}/memory.usage_in_bytes")) - _value(f"{memory}/memory.stat", "total_inactive_file")
    return max(int(quota) // config.CPU_PERIOD_US if quota.isdecimal() else 1, 1), cpu_ns, max(used, 0)


def freezer_of(guest: Guest) -> Path:
    """Return the file that freezes a running container. Raise OSError or LookupError."""
    if "freezer" in (paths := _cgroup_paths(_find_processes(guest)[1])):
        return Path(f"{config.CGROUPS}/freezer{paths['freezer']}/{FREEZER_V1}")
    return Path(f"{config.CGROUPS}{paths['']}/cgroup.freeze")


def failed_file_systems(guest: Guest) -> list[str]:
    """Return the paths of the writable file systems in which ext4 has found an error. Raise OSError or LookupError.

    The mount flags cannot tell this, because recent kernels refuse all writes without changing them.
    """
    setup, failed = Setup.of(guest), []
    for directory, path, id in _mount_points(guest, _find_processes(guest)[0], setup):
        with suppress(OSError):  # The volume is being attached or detached.
            device = os.path.basename(os.readlink(f"/sys/dev/block/{_loop_device(directory, id)}"))
            if int(_text(f"/sys/fs/ext4/{device}/errors_count")) and not (id and setup.volumes[id].read_only):
                failed.append(path)
    return failed


def memory_cgroup_of(guest: Guest) -> Path:
    """Return the directory of a running container's memory cgroup. Raise OSError or LookupError."""
    paths = _cgroup_paths(_find_processes(guest)[1])
    return Path(f"{config.CGROUPS}/memory{paths['memory']}" if "memory" in paths else f"{config.CGROUPS}{paths['']}")


def _cgroup_paths(membership: str) -> dict[str, str]:
    """Return the container's cgroup for each controller."""
    paths: dict[str, str] = {}
    for line in membership.splitlines():
        _, controllers, path = line.split(":", 2)
        above, found, below = path.partition(_PAYLOAD)  # The container's init may have moved to a child cgroup.
        if found:
            paths |= dict.fromkeys(controllers.split(","), above + found + below.partition("/")[0])
    return paths


def _read(guest: Guest, traffic: dict[str, tuple[int, int]]) -> GuestCounters:
    script, membership, _ = _find_processes(guest)
    vcpus, cpu_ns, memory = of_cgroup(membership)
    root, *volumes = _mount_points(guest, script, Setup.of(guest))
    mounts = [_mount(*root)]
    for volume in volumes:
        with suppress(OSError, ValueError):  # The volume is being attached or detached.
            mounts.append(_mount(*volume))
    taps = [line.split()[1] for line in _text(f"{guest.directory}/{PORTS}").splitlines()]
    nics = [traffic[tap] for tap in taps if tap in traffic]
    return GuestCounters(
        vcpus=vcpus,
        cpu_ns=cpu_ns,
        memory_mib=memory >> 20,
        disk_read_bytes=sum(io[0] for _, io in mounts),
        disk_write_bytes=sum(io[1] for _, io in mounts),
        net_rx_bytes=sum(sent for _, sent in nics),  # A container receives what the host's end of its veth sends.
        net_tx_bytes=sum(received for received, _ in nics),
        file_systems=tuple(one for one, _ in mounts[:MAX_FILE_SYSTEMS]),
        volumes=tuple((one.attachment_id, *io) for one, io in mounts if one.attachment_id),
    )


def _mount_points(guest: Guest, script: int, setup: Setup) -> list[tuple[str, str, str | None]]:
    """Return the host's directory, the container's path and the attachment of the root disk and of each volume."""
    found: list[tuple[str, str, str | None]] = [(root_of(script), "/", setup.root_volume or None)]
    for id, volume in setup.data_volumes.items():
        with suppress(OSError, ValueError):  # The volume is being attached or detached.
            # Testing the lock would make a concurrent mount believe that the volume is already mounted.
            pid = int(_text(f"{guest.directory}/{volume_mount.lock_name(id)}"))
            if os.path.samefile(f"/proc/{pid}/cwd", guest.directory):
                found.append((f"/proc/{pid}/root{volume_mount.MOUNTED}", volume.path, id))
    return found


def root_of(script: int) -> str:
    """Return the directory on which the start.sh with this process ID has mounted the root file system."""
    return f"/proc/{script}/root{helper.LXC_PATH}/rootfs"


def script_of(guest: Guest) -> int:
    """Return the process ID of the start.sh of a running container. Raise OSError or LookupError."""
    return _find_processes(guest)[0]


def init_age_s(guest: Guest) -> float | None:
    """Return the age of the container's first process, or None if there is none or it has begun to exit."""
    with suppress(OSError, LookupError):
        fields = _text(f"/proc/{_find_processes(guest)[2]}/stat").rpartition(")")[2].split()
        if not int(fields[6]) & _PF_EXITING:
            return time.clock_gettime(time.CLOCK_BOOTTIME) - int(fields[19]) / os.sysconf("SC_CLK_TCK")
    return None


def awaits_start(guest: Guest) -> bool:
    """Return whether start.sh sleeps between two starts. It has then released the container's disks."""
    with suppress(OSError):
        return any(
            _text(f"/proc/{pid}/comm") == "sleep\n" for one in _children(guest.monitor) for pid in _children(one)
        )
    return False


def _find_processes(guest: Guest) -> tuple[int, str, int]:
    """Return the process ID of start.sh, and the cgroups and the ID of the first process. Raise LookupError."""
    for script in _children(guest.monitor):
        for lxc in _children(script):
            for init in _children(lxc):
                if _PAYLOAD + guest.uuid in (membership := _text(f"/proc/{init}/cgroup")):
                    return script, membership, init
    raise LookupError(guest.uuid)


def _children(pid: int) -> Iterator[int]:
    return map(int, _text(f"/proc/{pid}/task/{pid}/children").split())


def _mount(directory: str, path: str, attachment_id: str | None) -> tuple[FileSystem, tuple[int, int]]:
    """Return the file system on a loop device, and the bytes that were read from and written to that device."""
    io, space = _text(f"/sys/dev/block/{_loop_device(directory, attachment_id)}/stat").split(), os.statvfs(directory)
    return FileSystem.of(path, space, attachment_id), (int(io[2]) * SECTOR_BYTES, int(io[6]) * SECTOR_BYTES)


def _loop_device(directory: str, attachment_id: str | None) -> str:
    """Return MAJOR:MINOR of the loop device that is mounted on a directory. Raise OSError."""
    device = os.stat(directory).st_dev
    if os.major(device) != LOOP_MAJOR and attachment_id is None:
        device = int(_text(directory + overlay.DEVICE_SUFFIX))
    if os.major(device) != LOOP_MAJOR:
        raise FileNotFoundError(directory)
    return f"{LOOP_MAJOR}:{os.minor(device)}"


def _traffic() -> dict[str, tuple[int, int]]:
    """Return the received and the sent bytes of each interface of the host."""
    rows = (line.replace(":", " ").split() for line in _text("/proc/net/dev").splitlines()[2:])
    return {row[0]: (int(row[1]), int(row[9])) for row in rows}


def _value(path: str, key: str) -> int:
    return int(dict(map(str.split, _text(path).splitlines()))[key])


def _text(path: str) -> str:
    with open(path, "rb", buffering=0) as file:
        return file.read().decode(errors="replace")
