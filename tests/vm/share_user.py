"""Uses a shared directory. Tests and the benchmark run this program on the host and in containers."""

import ctypes
import errno
import fcntl
import json
import mmap
import os
import sqlite3
import struct
import subprocess
import sys
import time
from pathlib import Path

PROGRAM = Path(__file__)
# A container has the host's /usr on /host, and this program in /tools.
_LIBRARIES = f"lib/{sys.implementation._multiarch}"
_LOADER_NAME = {"x86_64": "ld-linux-x86-64.so.2", "aarch64": "ld-linux-aarch64.so.1"}[os.uname().machine]
LOADER = f"/host/{_LIBRARIES}/{_LOADER_NAME} --library-path /host/{_LIBRARIES}"
PYTHON = f"PYTHONHOME=/host {LOADER} /host/bin/python3 /tools/{PROGRAM.name}"
libc = ctypes.CDLL(None, use_errno=True)
CAPABILITY = struct.pack("5I", 0x2000001, 1 << 7, 0, 0, 0)


def call(name, *arguments):
    words = (ctypes.c_long(one) if isinstance(one, int) else one for one in arguments)
    if (result := getattr(libc, name)(*words)) < 0:
        raise OSError(ctypes.get_errno(), name)
    return result


def commit(database, mode, writer, writers, rows="1000"):
    """Commit one row at a time, once all writers have arrived."""
    Path(f"{database}.{writer}.ready").touch()
    while len(list(Path().glob(f"{database}.*.ready"))) < int(writers):
        time.sleep(0.01)
    connection = sqlite3.connect(database, timeout=300, isolation_level=None)
    assert connection.execute("pragma journal_mode").fetchone() == (mode,)
    for number in range(int(rows)):
        connection.execute("insert into rows values (?, ?, randomblob(200))", (writer, number))
    connection.close()


def is_locked(name):
    """Report whether each kind of lock is taken."""
    found = []
    with open(name, "r+b") as file:
        for lock in (fcntl.flock, fcntl.lockf):
            try:
                lock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                found.append(False)
            except OSError:
                found.append(True)
    return found


def overwrite(name):
    with open(name, "r+b") as file, mmap.mmap(file.fileno(), 0) as pages:
        pages[:4] = b"evil"


def _overlay(mount):
    """Have an overlay copy a setuid file into the current directory."""
    for name in ("upper", "work", "/dev/shm/lower", "/dev/shm/merged"):
        os.makedirs(name, exist_ok=True)
    Path("/dev/shm/lower/copied").write_text("x")
    os.chmod("/dev/shm/lower/copied", 0o4755)
    mount(f"userxattr,lowerdir=/dev/shm/lower,upperdir={os.getcwd()}/upper,workdir={os.getcwd()}/work".encode())
    os.utime("/dev/shm/merged/copied")
    call("umount2", b"/dev/shm/merged", 0)


def _unnamed():
    file = os.open(".", os.O_TMPFILE | os.O_WRONLY, 0o4755)
    call("linkat", -100, b"/proc/self/fd/%d" % file, -100, b"unnamed", 0x400)


def _in_own_namespace():
    if not (pid := os.fork()):
        try:
            call("unshare", 0x10020000)
            os.chmod("plain", 0o4755)
        except OSError as error:
            os._exit(error.errno)
        os._exit(0)
    if status := os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]):
        raise OSError(status, "chmod")


def _after_remount():
    os.makedirs("/dev/shm/again", exist_ok=True)
    call("mount", b".", b"/dev/shm/again", None, 0x5000, None)
    for flags in (0x201020, 0x201026, 0x1001026):  # These drop nosuid, or change how access times are kept.
        libc.mount(None, b"/dev/shm/again", None, flags, None)
    try:
        os.chmod("/dev/shm/again/plain", 0o4755)
    finally:
        call("umount2", b"/dev/shm/again", 2)


def _as_32_bit_program(program):
    if status := subprocess.run([program]).returncode:
        raise OSError(status, "chmod")


def privileges(program_32=""):
    """Try each way to a privileged file in the current directory, and report the name of its error."""
    os.makedirs("/dev/shm", exist_ok=True)
    for name in ("plain", "capable"):
        Path(name).write_text("x")
    os.symlink(os.path.abspath("plain"), link := f"/dev/shm/link-{os.stat('plain').st_ino}")
    file = os.open("plain", os.O_RDONLY)
    attempts = {
        "setuid": lambda: os.chmod("plain", 0o4755),
        "setgid": lambda: os.chmod("plain", 0o2755),
        "descriptor": lambda: os.fchmod(file, 0o4755),
        "link": lambda: os.chmod(link, 0o4755),
        "proc": lambda: os.chmod(f"/proc/self/fd/{file}", 0o4755),
        "fchmodat2": lambda: call("syscall", 452, file, b"", 0o4755, 0x1000),
        "namespace": _in_own_namespace,
        "remount": _after_remount,
        "capability": lambda: os.setxattr("capable", "security.capability", CAPABILITY),
        "overlay": lambda: _overlay(lambda data: call("mount", b"none", b"/dev/shm/merged", b"overlay", 0, data)),
        "old magic": lambda: _overlay(
            lambda data: call("mount", b"x", b"/dev/shm/merged", b"overlay", 0xC0ED0000, data)
        ),
        "fsopen": lambda: call("syscall", 430, b"overlay", 0),
        "io_uring": lambda: call("syscall", 425, 1, ctypes.create_string_buffer(120)),
        "openat2": lambda: call("syscall", 437, -100, b"opened2", struct.pack("3Q", os.O_CREAT, 0o4755, 0), 24),
        "setxattrat": lambda: call("syscall", 463, -100, b"capable", 0, b"security.capability", 0, 16),
        "device": lambda: os.mknod("device", 0o60666, os.makedev(7, 0)),
        "open": lambda: os.close(os.open("opened", os.O_CREAT, 0o6755)),
        "mknod": lambda: os.mknod("made", 0o104755),
        "unnamed": _unnamed,
        "attribute": lambda: os.setxattr("plain", "user.note", bytes(20)),
        "tmpfs": lambda: (
            call("syscall", 430, b"tmpfs", 0),
            call("mount", b"x", b"/dev/shm/lower", b"tmpfs", 0, b"size=1m"),
        ),
    } | ({"32-bit": lambda: _as_32_bit_program(program_32)} if program_32 else {})
    results = {}
    for name, attempt in attempts.items():
        try:
            attempt()
            results[name] = ""
        except OSError as error:
            results[name] = errno.errorcode[error.errno]
    return results


def rates(seconds):
    """Return the sequential MiB, small files and SQLite commits per second. All of them reach the disk."""

    def sequential_write():
        with open("large", "wb") as file:
            for _ in range(256):
                file.write(block)
            file.flush()
            os.fsync(file.fileno())
        return 256

    def sequential_read():
        with open("large", "rb", buffering=0) as file:
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            return sum(1 for _ in iter(lambda: file.read(1 << 20), b""))

    def small_files():
        for number in range(2000):
            Path(f"small-{number}").write_bytes(block[:4096])
        call("syncfs", directory)
        for number in range(2000):
            Path(f"small-{number}").read_bytes()
            os.unlink(f"small-{number}")
        return 2000

    def commits():
        for _ in range(100):
            connection.execute("insert into rows values (randomblob(200))")
        return 100

    block, directory, results = os.urandom(1 << 20), os.open(".", os.O_RDONLY), {}
    connection = sqlite3.connect("rates.db", isolation_level=None)
    connection.executescript("pragma journal_mode = wal; pragma synchronous = full; create table rows (data)")
    for work in (sequential_write, sequential_read, small_files, commits):
        began, done = time.monotonic(), 0
        while time.monotonic() - began < float(seconds):
            done += work()
        results[work.__name__] = done / (time.monotonic() - began)
    connection.close()
    for name in ("large", "rates.db"):
        os.unlink(name)
    return results


if __name__ == "__main__":
    os.chdir(sys.argv[1])
    print(json.dumps(globals()[sys.argv[2]](*sys.argv[3:])))
