"""Mounts the ext4 file system of a volume in a container, from a helper program. See decision 60.

qemu-storage-daemon presents the volume's connector as a file, which a disk server presents as a loop device. Further
containers mount the same device, and so get the same file system. For each container, a background process holds the
attachment's lock. That of the last container holds it until the file system is unmounted everywhere, and so until all
of its data is written.
"""

from __future__ import annotations

import fcntl
import glob
import json
import os
import select
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from functools import partial
from typing import Any

from nova0.host.virt.lxc import disk_server, loop_devices, volume_files, volume_locks
from nova0.host.virt.lxc.namespaces import Container, run
from nova0.host.virt.lxc.volume_locks import SERVER, TURN, USERS
from nova0.system import mounts, syscalls
from nova0.system.container_ids import MAX_ID

DISK, MOUNTED, MAPPED = (f"{mounts.SCRATCH}/{name}" for name in ("disk", "mounted", "mapped"))
BLANK_BYTES = 4 << 20  # A volume counts as new if it begins with this many zeros.
POLL_INTERVAL_S, RELEASE_TIMEOUT_S = 0.02, 20.0
OWNER = "volume"  # The files in which a volume's disk server reports a wait are named OWNER.KEY.ERROR.
OPTIONS = "nodev,errors=remount-ro,noinit_itable"
_DEVICE_PREFIX = "nova0-volume-"
_EXPORT = "shared-file"  # The daemons of earlier releases have another name for their export.
_MAGIC, _STORED_OPTIONS = slice(0x438, 0x43A), slice(0x600, 0x640)  # These are fields of the ext4 superblock.
# e2fsck must neither create a missing lost+found nor count that as damage.
_E2FSCK_CONFIG = "[problems]\n0x030004 = {\nforce_no = true\nno_ok = true\n}\n"


def lock_name(attachment_id: str) -> str:
    return f"volume-{attachment_id}.lock"


def waits_of(socket: str) -> list[str]:
    """Return the files in which the disk server of a volume reports that it waits."""
    return glob.glob(f"{disk_server.WAITING}/{OWNER}.{volume_locks.key_of(socket)}.E*")


def mount(container: Container, attachment_id: str, setup: dict[str, Any]) -> None:
    """Mount a volume unless it is mounted. The process must be in a private namespace. Raise OSError."""
    lock, volume = os.open(lock_name(attachment_id), os.O_RDWR | os.O_CREAT, 0o600), setup["volumes"][attachment_id]
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return
    os.ftruncate(lock, 0)
    os.setsid()
    init, key = syscalls.pidfd_open(container.pid), volume_locks.key_of(volume["socket"])
    _leave_cgroups()
    users, turn = (volume_locks.take(key, which) for which in (USERS, TURN))
    assert users is not None and turn is not None
    try:
        _mount_file_system(key, volume, setup)
        _mount_in(container, volume, is_application=bool(setup["files"]))
    except OSError:
        os.close(turn)
        _release(volume["socket"], users, RELEASE_TIMEOUT_S)
        raise
    os.close(turn)
    if pid := os.fork():
        os.pwrite(lock, b"%-20d" % pid, 0)
        return
    try:
        os.closerange(0, 3)  # LXC waits until the output of its hook ends.
        signal.signal(signal.SIGTERM, lambda *_: sys.exit())
        select.select([init], [], [])
    finally:
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        while not select.select([init], [], [], POLL_INTERVAL_S)[0] and _is_mounted_in(container):
            pass  # The volume was detached, but the container has it under another path too.
        _flush(volume["socket"])
        _release(volume["socket"], users)


def _mount_file_system(key: str, volume: dict[str, Any], setup: dict[str, Any]) -> None:
    """Mount the volume on MOUNTED, through the loop device that it has or else through a new one."""
    options = f"{OPTIONS},{'ro,noload' if volume['read_only'] else 'rw'}"
    device = find_or_serve(key, volume, setup)
    try:
        os.mkdir(MOUNTED)
        run("mount", "-t", "ext4", "-o", options, loop_devices.path_of(device), MOUNTED)
    finally:
        os.close(device)


def find_or_serve(key: str, volume: dict[str, Any], setup: dict[str, Any], *, may_format: bool = True) -> int:
    """Return a descriptor of the volume's only loop device. A second one would destroy the file system."""
    name, deadline = _DEVICE_PREFIX + key, time.monotonic() + RELEASE_TIMEOUT_S
    while (server := volume_locks.take(key, SERVER, waits=False)) is None:
        for device in (one.descriptor for one in loop_devices.in_use() if one.name == name):
            if _has_errors(device) and not volume["read_only"]:
                raise OSError("its file system has failed: stop all containers of the volume, and start them again")
            return os.dup(device)
        if time.monotonic() > deadline:
            raise OSError("its previous mount has not ended: try again")
        time.sleep(POLL_INTERVAL_S)
    try:
        if _has_earlier_mount(volume["socket"]):
            raise OSError("its other container was started before an upgrade of nova0: restart that container first")
        stop_daemons(volume["socket"], signal.SIGKILL)  # One remains if its helper was killed.
        _export(volume)
        # The last process of a namespace unmounts its file systems as it exits. If that were the daemon, it would wait
        # forever for a flush that only it can answer.
        mounts.unshare(mounts.NEW_MOUNTS)
        _check(volume["read_only"], setup, may_format=may_format)
        return disk_server.attach(DISK, OWNER, key, read_only=volume["read_only"], name=name, keep=server)
    finally:
        os.close(server)


def _has_earlier_mount(socket: str) -> bool:
    """Return whether another container has the volume through a helper of an earlier release, which has no SERVER.

    The socket has the name of that container's attachment.
    """
    is_other = not os.path.exists(lock_name(os.path.basename(socket)))
    return is_other and set(daemons_of(socket)) != set(daemons_of(socket, _EXPORT))


def _has_errors(device: int) -> bool:
    name = os.path.basename(loop_devices.path_of(device))
    with suppress(FileNotFoundError), open(f"/sys/fs/ext4/{name}/errors_count") as file:
        return int(file.read()) > 0
    return False


def completed_while_busy(socket: str) -> int | None:
    """Return the number of requests that a volume's loop device has completed, or None if it has no pending request."""
    name = _DEVICE_PREFIX + volume_locks.key_of(socket)
    for device in (loop_devices.path_of(one.descriptor) for one in loop_devices.in_use() if one.name == name):
        with suppress(OSError):
            numbers = list(map(int, _read(f"/sys/block/{os.path.basename(device)}/stat").split()))
            reads, writes, pending = numbers[0], numbers[4], numbers[8]
            return reads + writes if pending else None
    return None


def _mount_in(container: Container, volume: dict[str, Any], *, is_application: bool) -> None:
    """Give MOUNTED to the container, with its IDs. The owners on the disk are thus the same for all containers."""
    os.mkdir(MAPPED)
    _bind(MOUNTED, user_namespace=container.namespace("user"))
    if is_application and not volume["read_only"]:
        volume_files.fill(container, MAPPED, volume["path"], copies=volume.get("copies_files", True))
    if volume.get("mounts_read_only"):
        _bind(MAPPED, attributes=mounts.READ_ONLY)
    container.mount(MAPPED, volume["path"])


def _bind(source: str, attributes: int = 0, user_namespace: int = 0) -> None:
    with ExitStack() as stack:
        stack.callback(os.close, root := os.open(source, os.O_PATH))
        mounts.attach(mounts.clone(root, attributes, user_namespace), MAPPED)


def _leave_cgroups() -> None:
    """Move out of the cgroups of LXC's monitor, because the daemon and the disk server can outlive the container."""
    process = "self"
    with suppress(OSError):
        while "/lxc.monitor." in (membership := _read(f"/proc/{process}/cgroup")):
            process = _read(f"/proc/{process}/stat").rpartition(")")[2].split()[1]
        for line in membership.splitlines() if process != "self" else ():
            _, controllers, path = line.split(":", 2)
            for top in [controllers.removeprefix("name=")] if controllers else ["", "unified"]:
                with suppress(OSError), open(f"/sys/fs/cgroup/{top}{path}/cgroup.procs", "r+b", buffering=0) as file:
                    file.write(b"0")


def _read(path: str) -> str:
    with open(path, errors="replace") as file:
        return file.read()


def _export(volume: dict[str, Any]) -> None:
    """Start a daemon that presents the volume as the file DISK."""
    os.mknod(DISK)
    nbd = {"driver": "nbd", "server": {"type": "unix", "path": volume["socket"]}, "reconnect-delay": volume["delay_s"]}
    limits = {"qom-type": "throttle-group", "id": "limits", "limits": volume["limits"]}
    node = {"driver": "throttle", "node-name": "volume", "throttle-group": "limits", "file": nbd}
    export = {"type": "fuse", "id": _EXPORT, "node-name": "volume", "mountpoint": DISK, "allow-other": "on"}
    run(
        *("qemu-storage-daemon", "--daemonize", "--pidfile", f"{DISK}.pid", "--object", json.dumps(limits)),
        *("--blockdev", json.dumps(node | {"read-only": volume["read_only"], "discard": "unmap"})),
        *("--export", json.dumps(export | {"writable": not volume["read_only"]})),
    )


def _check(read_only: bool, setup: dict[str, Any], *, may_format: bool = True) -> None:
    """Format a new volume, or verify and grow its file system, all without privileges."""
    os.chown(DISK, user := setup["first_id"] + MAX_ID, user)
    with open(config := f"{mounts.SCRATCH}/e2fsck.conf", "w") as file:
        file.write(_E2FSCK_CONFIG)
    environment = os.environ | {"E2FSCK_CONFIG": config}
    unprivileged = partial(run, user=user, group=user, extra_groups=[], cwd="/", env=environment)
    if not may_format and _head()[_MAGIC] != b"\x53\xef":
        raise OSError("it has no ext4 file system, or has a partition table: rebuild the server from a container image")
    if _head() == bytes(BLANK_BYTES) and not read_only:
        features = f"root_owner={setup['uid']}:{setup['gid']},lazy_itable_init=1,lazy_journal_init=1,nodiscard"
        os.makedirs(f"{mounts.SCRATCH}/contents/{volume_files.STAGING if setup['files'] else ''}")
        unprivileged("mke2fs", "-q", "-t", "ext4", "-m", "0", "-E", features, "-d", f"{mounts.SCRATCH}/contents", DISK)
        return
    if _head()[_MAGIC] != b"\x53\xef":
        raise OSError("a container needs a new volume, or one with an ext4 file system and no partition table")
    try:
        unprivileged("e2fsck", "-f", "-n" if read_only else "-p", DISK, max_status=0 if read_only else 1)
    except OSError as error:
        raise OSError(f"its file system is damaged: repair it in a virtual machine ({error})") from None
    if any(_head()[_STORED_OPTIONS]):
        raise OSError("its file system stores mount options: clear them with `tune2fs -E mount_opts=`")
    if not read_only:
        unprivileged("resize2fs", DISK)


def _head() -> bytes:
    with open(DISK, "rb") as file:
        return file.read(BLANK_BYTES)


def _is_mounted_in(container: Container) -> bool:
    device = os.stat(MOUNTED).st_dev
    with suppress(OSError):
        lines = _read(f"/proc/{container.pid}/mountinfo").splitlines()
        return any(line.split()[2] == f"{os.major(device)}:{os.minor(device)}" for line in lines)
    return False


def _flush(socket: str) -> None:
    """Write the container's data although others keep the volume mounted, unless the volume waits."""
    with suppress(OSError):
        sync = subprocess.Popen(["sync", "--file-system", MOUNTED])
        deadline = time.monotonic() + RELEASE_TIMEOUT_S
        while sync.poll() is None and not waits_of(socket) and time.monotonic() < deadline:
            time.sleep(POLL_INTERVAL_S)


def _release(socket: str, users: int, timeout_s: float = float("inf")) -> None:
    """Unmount the volume. If no other container has it, wait until its data is written, and stop its daemon."""
    key, deadline = volume_locks.key_of(socket), time.monotonic() + timeout_s
    for path in (MAPPED, MAPPED, MOUNTED):
        with suppress(OSError):
            mounts.unmount(path, lazy=True)
    os.close(users)
    while not volume_locks.is_taken(key, USERS) and time.monotonic() < deadline:
        if (server := volume_locks.take(key, SERVER, waits=False)) is not None:
            if not _has_earlier_mount(socket):
                stop_daemons(socket, signal.SIGTERM)
            os.close(server)
            return
        time.sleep(POLL_INTERVAL_S)


def daemons_of(socket: str, export: str = "") -> Iterator[int]:
    """Yield the process IDs of the storage daemons that read from a connector. A container cannot imitate them."""
    for pid in filter(str.isdecimal, os.listdir("/proc")):
        with suppress(OSError):
            words = _read(f"/proc/{pid}/cmdline").split("\0") if os.stat(f"/proc/{pid}").st_uid == 0 else []
            if f"{DISK}.pid" in words and all(text in "\0".join(words) for text in (json.dumps(socket), export)):
                yield int(pid)


def kill_daemons(socket: str) -> None:
    """Kill the storage daemons of a connector without waiting. The volume then stays as it would after a power cut."""
    for pid in daemons_of(socket):
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)


def stop_daemons(socket: str, number: int) -> None:
    """Send a signal to the storage daemons of a connector, and wait until they have exited."""
    for pid in daemons_of(socket):
        with suppress(ProcessLookupError), ExitStack() as stack:
            stack.callback(os.close, daemon := syscalls.pidfd_open(pid))
            syscalls.pidfd_send_signal(daemon, number)
            select.select([daemon], [], [])
