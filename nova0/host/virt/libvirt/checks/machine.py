"""Checks KVM, QEMU, libvirt's Python module, and whether this user may use libvirt."""

from __future__ import annotations

import importlib.util
import os
import platform
import re
import subprocess

from nova0.drivers.findings import BLOCKS, OK, WARNING, Finding, Look
from nova0.host.virt.libvirt import kvm_probe, uefi
from nova0.host.virt.libvirt.connection import SYSTEM_SOCKETS
from nova0.objects.architecture import AARCH64
from nova0.system.packages import install_hint
from nova0.system.programs import run

ROM_TIMEOUT_S = 20.0


def check(look: Look) -> list[Finding]:
    """Return the findings about everything that the libvirt driver needs on this machine."""
    socket = next((path for path in SYSTEM_SOCKETS if (look.root / path.lstrip("/")).exists()), None)
    programs = {"qemu-img": "qemu-utils"} | ({} if socket else {"libvirtd": "libvirt-daemon"})
    libvirt = _running_libvirt(look, socket) if socket else _own_libvirt(look)
    return [_kvm(look), _python(look), libvirt, *_emulator(look), *look.programs(programs, "the libvirt driver")]


def _kvm(look: Look) -> Finding:
    if note := kvm_probe.unusable():
        found, _, remedy = note.partition("; emulating (")
        return Finding(
            "KVM", WARNING, found, f"{remedy.removesuffix(')')}; until then guests run emulated, which is slower"
        )
    works, note = kvm_probe.answers(look.state_path if look.state_path.exists() else None)
    if works:
        return Finding("KVM", OK, "answers")
    return Finding(
        "KVM",
        WARNING,
        note,
        "guests run emulated, which is slower; enable virtualisation in the firmware, or nested virtualisation if "
        "this host is a VM",
    )


def _python(look: Look) -> Finding:
    if importlib.util.find_spec("libvirt"):
        return Finding("python libvirt", OK, "installed")
    remedy = f"{install_hint('python3-libvirt', look.root)}, then link it as docs/how-to/install.md describes"
    return Finding("python libvirt", BLOCKS, "not installed", remedy)


def _emulator(look: Look) -> list[Finding]:
    name = f"qemu-system-{platform.machine()}"
    if emulator := kvm_probe.find_emulator(look.root, look.search_path):
        found = [Finding(name, OK, emulator), *_option_rom(look, emulator)]
    else:
        found = look.programs({name: kvm_probe.EMULATOR_PACKAGE}, "the libvirt driver")
    descriptors = tuple(look.root / directory.relative_to("/") for directory in uefi.DIRECTORIES)
    if platform.machine() == AARCH64 and not uefi.installed(AARCH64, descriptors):
        remedy = install_hint("qemu-efi-aarch64", look.root)
        found.append(Finding("UEFI firmware", BLOCKS, "not installed (required to boot arm64 guests)", remedy))
    return found


def _option_rom(look: Look, emulator: str) -> list[Finding]:
    """Report if QEMU cannot create a NIC. Debian's QEMU for arm64 only recommends the package with the ROM."""
    board = "virt" if platform.machine() == AARCH64 else "pc"
    command = [emulator, "-machine", board, "-accel", "tcg", "-m", "16", "-S", "-nodefaults", "-no-user-config"]
    command += ["-display", "none", "-device", "virtio-net-pci", "-monitor", "stdio"]
    try:
        errors = run(command, "quit\n", timeout_s=ROM_TIMEOUT_S).stderr
    except (OSError, subprocess.TimeoutExpired) as error:
        return [Finding("NIC ROM", WARNING, f"not checked: {error}", f"check that {emulator} runs")]
    if missing := re.search(r'failed to find romfile "(.*)"', errors):
        found = f"{missing[1]} is not installed (required to start a guest with a NIC)"
        return [Finding("NIC ROM", BLOCKS, found, install_hint("ipxe-qemu", look.root))]
    return []


def _own_libvirt(look: Look) -> Finding:
    if look.text("/etc/debian_version") and "\nlibvirt-qemu:" not in "\n" + look.text("/etc/passwd"):
        return Finding(
            "libvirt",
            BLOCKS,
            "not running, and the user libvirt-qemu does not exist",
            "groupadd -r libvirt-qemu; useradd -r -g kvm -G libvirt-qemu -d /var/lib/libvirt libvirt-qemu",
        )
    if os.geteuid() == 0:
        return Finding("libvirt", OK, "not running: nova0 starts its own libvirtd")
    return Finding("libvirt", BLOCKS, "not running, and starting it needs root", "sudo nova0 up, or nova0 up --fake")


def _running_libvirt(look: Look, socket: str) -> Finding:
    if os.access(look.root / socket.lstrip("/"), os.R_OK | os.W_OK):
        return Finding("libvirt", OK, f"{socket} is accessible")
    return Finding(
        "libvirt", BLOCKS, f"{socket} is not accessible to this user", "usermod -aG libvirt $USER, then log in again"
    )
