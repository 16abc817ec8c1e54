"""Tests whether KVM runs guest code. /dev/kvm alone is no proof: on some nested hosts, every guest hangs.

On x86-64, QEMU runs a boot sector that powers off its machine. Only a success is cached, so a slow moment does not
disable KVM until the next boot. On other architectures, a usable /dev/kvm is trusted.
"""

from __future__ import annotations

import contextlib
import json
import logging
import os
import platform
import select
import shutil
import subprocess
import tempfile
import time
from pathlib import Path

from nova0.objects.architecture import AARCH64, X86_64
from nova0.system import atomic_file, clock
from nova0.system.packages import install_hint

log = logging.getLogger(__name__)

STARTUP_TIMEOUT_S = 60.0  # QEMU may be loading from a cold disk while the machine boots.
ANSWER_S = 2.0  # This time starts when QEMU is ready, and excludes the time in which it waits for a CPU.
# A slow CPU gets this multiple of the CPU time that QEMU needed to start. On a fast one, that is less than ANSWER_S.
STARTUP_FACTOR = 30
MAX_ANSWER_S = 60.0
_EXIT_PORT, _EXIT_VALUE = 0xF4, 0x21
_EXIT_STATUS = (_EXIT_VALUE << 1) | 1  # what QEMU's isa-debug-exit makes of the value

# mov al, 0x21; out 0xf4, al; hlt; jmp $-1
_BOOT_SECTOR = (bytes([0xB0, _EXIT_VALUE, 0xE6, _EXIT_PORT, 0xF4, 0xEB, 0xFD])).ljust(510, b"\0") + b"\x55\xaa"

EMULATOR_PACKAGE = "qemu-system-arm" if platform.machine() == AARCH64 else "qemu-system-x86"
NO_DEVICE = "/dev/kvm does not exist; emulating (load kvm_intel or kvm_amd, or turn virtualisation on in the firmware)"
NO_RIGHTS = "/dev/kvm exists, but this user may not use it; emulating (sudo adduser $USER kvm, then log in again)"
NOT_GIVEN = "/dev/kvm exists, but not even root may use it; emulating (give this container the device)"
NO_ANSWER = "the KVM test timed out; emulating"


def find_emulator(root: Path = Path("/"), path: str | None = None) -> str | None:
    """Return QEMU's system emulator for this machine. Use this only when libvirt cannot be asked yet."""
    names = (f"qemu-system-{platform.machine()}", "qemu-kvm", str(root / "usr/libexec/qemu-kvm"))
    return next((found for name in names if (found := shutil.which(name, path=path))), None)


def answers(state_dir: Path | None, emulator: str | None = None) -> tuple[bool, str]:
    """Return whether KVM works and, if it does not, the reason. A success is cached in `state_dir` until a reboot."""
    if note := unusable():
        return False, note
    success = {"boot": clock.boot_id(), "works": True, "note": ""}
    with contextlib.suppress(OSError, ValueError):
        if state_dir is not None and json.loads((state_dir / "kvm.json").read_text()) == success:
            return True, ""
    works, note = probe(emulator=emulator)
    if works and state_dir is not None:
        with contextlib.suppress(OSError):  # The next start runs the probe again.
            atomic_file.write(state_dir / "kvm.json", json.dumps(success), 0o644)
    return works, note


def unusable(device: str = "/dev/kvm") -> str:
    """Return why the device cannot be opened, with the remedy, or "" if it can be opened."""
    try:
        os.close(os.open(device, os.O_RDWR | os.O_CLOEXEC))
    except PermissionError:
        return NOT_GIVEN if os.geteuid() == 0 else NO_RIGHTS
    except OSError:
        return NO_DEVICE
    return ""


def probe(accelerator: str = "kvm", emulator: str | None = None) -> tuple[bool, str]:
    """Run the boot sector under `accelerator`. Return whether it ran and, if it did not, the reason."""
    if platform.machine() != X86_64:
        return True, ""
    if (emulator := emulator or find_emulator()) is None:
        return False, f"QEMU is not installed: {install_hint(EMULATOR_PACKAGE)}"
    with tempfile.NamedTemporaryFile(prefix="nova0-kvm-", suffix=".img") as sector, tempfile.TemporaryFile() as errors:
        sector.write(_BOOT_SECTOR)
        sector.flush()
        command = [emulator, "-accel", accelerator, "-machine", "pc", "-m", "16", "-display", "none"]
        command += ["-nodefaults", "-no-user-config", "-boot", "c", "-qmp", "stdio"]
        command += ["-drive", f"file={sector.name},format=raw,if=ide,readonly=off,snapshot=on"]
        command += ["-device", f"isa-debug-exit,iobase={_EXIT_PORT:#x},iosize=0x04"]
        try:
            status = _run(command, errors.fileno())
        except OSError as error:
            return False, f"KVM cannot be tested ({error}); emulating"
        errors.seek(0)
        lines = errors.read().decode(errors="replace").strip().splitlines()
    if status is None:
        return False, NO_ANSWER
    if status == _EXIT_STATUS:
        return True, ""
    return False, f"KVM fails ({lines[-1] if lines else f'status {status}'}); emulating"


def _run(command: list[str], errors: int) -> int | None:
    """Run QEMU and return its exit status, or kill it and return None if it does not exit in time."""
    child = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=errors, bufsize=0)
    assert child.stdin is not None and child.stdout is not None
    try:
        with contextlib.suppress(BrokenPipeError):
            child.stdin.write(b'{"execute": "qmp_capabilities"}\n')
        if not _becomes_ready(child.stdout.fileno()):
            return None
        began, queued_s, startup_s = time.monotonic(), _queued_s(child.pid), _cpu_s(child.pid)
        allowed_s = max(ANSWER_S, STARTUP_FACTOR * startup_s)
        while time.monotonic() - began < min(allowed_s + _queued_s(child.pid) - queued_s, MAX_ANSWER_S):
            with contextlib.suppress(subprocess.TimeoutExpired):
                child.wait(0.1)
                break
        log.info("the KVM test took %.1f s, and its limit was %.1f s", time.monotonic() - began, allowed_s)
        return child.poll()
    finally:
        child.kill()
        child.stdin.close()
        child.stdout.close()
        with contextlib.suppress(subprocess.TimeoutExpired):  # A broken KVM can hold the process in the kernel.
            child.wait(ANSWER_S)


def _becomes_ready(monitor: int) -> bool:
    """Wait until QEMU answers on its monitor or exits. It answers after it has created the machine."""
    deadline, received = time.monotonic() + STARTUP_TIMEOUT_S, b""
    while b'"return"' not in received:
        if not select.select([monitor], [], [], max(0.0, deadline - time.monotonic()))[0]:
            return False
        if not (data := os.read(monitor, 4096)):
            break
        received += data
    return True


def _cpu_s(pid: int) -> float:
    """Return the CPU time that the process has used, or 0 if it is unknown."""
    with contextlib.suppress(OSError, ValueError):
        user, system = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13]
        return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")
    return 0.0


def _queued_s(pid: int) -> float:
    """Return the longest time that a thread of the process has spent waiting for a CPU, or 0 if it is unknown."""
    waits = [0]
    with contextlib.suppress(OSError, ValueError, IndexError):
        waits += [int(path.read_text().split()[1]) for path in Path(f"/proc/{pid}/task").glob("*/schedstat")]
    return max(waits) / 1e9
