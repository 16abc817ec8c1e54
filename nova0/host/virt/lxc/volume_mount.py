"""Mounts the ext4 file system of a volume in a container, from a helper program. See decision 60.

qemu-storage-daemon presents the volume's connector as a file, which a disk server presents as a loop device. A
background process holds the attachment's lock until the file system is unmounted everywhere, and so until all of its
data is written.
"""

from __future__ import annotations

import errno
import fcntl
import json
import os
import select
import signal
import sys
import time
from contextlib import suppress
from functools import partial
from typing import Any

from nova0.host.virt.lxc import disk_server, loop_devices, volume_files
from nova0.host.virt.lxc.namespaces import Container, run
from nova0.system import mounts
from nova0.system.container_ids import MAX_ID

DISK, MOUNTED, MAPPED = (f"{mounts.SCRATCH}/{name}" for name in ("disk", "mounted", "mapped"))
BLANK_BYTES = 4 << 20  # A volume counts as new if it begins with this many zeros.
POLL_INTERVAL_S = 0.02
_MAGIC, _STORED_OPTIONS = slice(0x438, 0x43A), slice(0x600, 0x640)  # These are fields of the ext4 superblock.
# e2fsck must neither create a missing lost+found nor count that as damage.
_E2FSCK_CONFIG = "[problems]\n0x030004 = {\nforce_no = true\nno_ok = true\n}\n"


def lock_name(attachment_id: str) -> str:
    return f"volume-{attachment_id}.lock"


def mount(container: Container, attachment_id: str, setup: dict[str, Any]) -> None:
    """Mount a volume unless it is mounted. The process must be in a private namespace. Raise OSError."""
    lock, volume = os.open(lock_name(attachment_id), os.O_RDWR | os.O_CREAT, 0o600), setup["volumes"][attachment_id]
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        return
    os.ftruncate(lock, 0)
    os.setsid()
    init, daemon = os.pidfd_open(container.pid), _export(volume)
    try:
        # The last process of a namespace unmounts its file systems as it exits. If that were the daemon, it would wait
        # forever for a flush that only it can answer.
        mounts.unshare(mounts.NEW_MOUNTS)
        _check(volume["read_only"], setup)
        os.mkdir(MOUNTED)
        os.mkdir(MAPPED)
        options = "nodev,errors=remount-ro,noinit_itable," + ("ro,noload" if volume["read_only"] else "rw")
        device = disk_server.attach(DISK, os.path.basename(os.getcwd()), attachment_id, read_only=volume["read_only"])
        try:
            run("mount", "-t", "ext4", "-o", options, loop_devices.path_of(device), MOUNTED)
        finally:
            os.close(device)
        root = os.open(MOUNTED, os.O_PATH)
        try:
            mounts.attach(mounts.clone(root, user_namespace=container.namespace("user")), MAPPED)
        finally:
            os.close(root)
        if setup["files"] and not volume["read_only"]:
            volume_files.fill(container, MAPPED, volume["path"], copies=volume.get("copies_files", True))
        container.mount(MAPPED, volume["path"])
    except OSError:
        _release(daemon)
        raise
    if pid := os.fork():
        os.pwrite(lock, b"%-20d" % pid, 0)
        return
    try:
        os.closerange(0, 3)  # LXC waits until the output of its hook ends.
        signal.signal(signal.SIGTERM, lambda *_: sys.exit())
        select.select([init], [], [])
    finally:
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        _release(daemon)


def _export(volume: dict[str, Any]) -> int:
    """Present the volume as the file DISK, and return a process descriptor of the daemon."""
    os.mknod(DISK)
    nbd = {"driver": "nbd", "server": {"type": "unix", "path": volume["socket"]}, "reconnect-delay": volume["delay_s"]}
    limits = {"qom-type": "throttle-group", "id": "limits", "limits": volume["limits"]}
    node = {"driver": "throttle", "node-name": "volume", "throttle-group": "limits", "file": nbd}
    export = {"type": "fuse", "id": "file", "node-name": "volume", "mountpoint": DISK, "allow-other": "on"}
    run(
        *("qemu-storage-daemon", "--daemonize", "--pidfile", f"{DISK}.pid", "--object", json.dumps(limits)),
        *("--blockdev", json.dumps(node | {"read-only": volume["read_only"], "discard": "unmap"})),
        *("--export", json.dumps(export | {"writable": not volume["read_only"]})),
    )
    with open(f"{DISK}.pid") as file:
        return os.pidfd_open(int(file.read()))


def _check(read_only: bool, setup: dict[str, Any]) -> None:
    """Format a new volume, or verify and grow its file system, all without privileges."""
    os.chown(DISK, user := setup["first_id"] + MAX_ID, user)
    with open(config := f"{mounts.SCRATCH}/e2fsck.conf", "w") as file:
        file.write(_E2FSCK_CONFIG)
    environment = os.environ | {"E2FSCK_CONFIG": config}
    unprivileged = partial(run, user=user, group=user, extra_groups=[], cwd="/", env=environment)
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


def _release(daemon: int) -> None:
    for path in (MAPPED, MOUNTED, DISK):
        while _is_busy(path):  # The disk server keeps DISK open while any namespace has the file system.
            time.sleep(POLL_INTERVAL_S)
    with suppress(ProcessLookupError):
        signal.pidfd_send_signal(daemon, signal.SIGTERM)
    select.select([daemon], [], [])


def _is_busy(path: str) -> bool:
    try:
        mounts.unmount(path)
    except OSError as error:
        return error.errno == errno.EBUSY
    return False
