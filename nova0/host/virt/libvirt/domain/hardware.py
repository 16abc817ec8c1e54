"""Which processors and machine types libvirt can give guests here, and which of them the options choose."""

from __future__ import annotations

import os
import subprocess
import xml.etree.ElementTree as ET
from contextlib import suppress
from functools import partial
from typing import Any

from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.host.virt.libvirt.library import libvirt
from nova0.host.virt.libvirt.uefi import Firmware
from nova0.objects.architecture import AARCH64, X86_64
from nova0.objects.devices import BIOS, CPU_LAYOUT, KEYBOARD, SECURE_BOOT, UEFI, offer
from nova0.objects.errors import DriverError
from nova0.objects.host import Hardware
from nova0.objects.instance import GuestCpu
from nova0.system import programs

declare(
    [
        cfg.StrOpt(
            "cpu_mode",
            default="auto",
            choices=["auto", "baseline", "host-model", "host-passthrough", "custom", "none"],
            help="Guest CPU mode. baseline: the features common to all hosts when the server is created, so that it "
            "can migrate to any of them; host-model and host-passthrough: all features of this host; custom: see "
            "cpu_models; none: QEMU's default. With KVM, auto means baseline on x86_64 and host-passthrough elsewhere. "
            "Without KVM, it means an x86-64-v2 CPU or a Cortex-A57.",
        ),
        cfg.ListOpt(
            "cpu_models", default=[], help="CPU models for cpu_mode=custom. The first that this host supports is used."
        ),
    ],
    group="libvirt",
)


# A named Intel model would also do, but guests then enable their Meltdown mitigation, which is slow when emulated.
X86_64_V2 = GuestCpu(model="qemu64", features=("cx16", "lahf_lm", "pni", "popcnt", "sse4.1", "sse4.2", "ssse3"))
EMULATED_ARM = "cortex-a57"  # libvirt's default for arm64 is a 32-bit CPU.


def read(conn: Any, emulator: str, arch: str, virt_type: str) -> Hardware:
    """On a real thread. Raises DriverError where the options ask for what is not here."""
    mode, types = CONF.libvirt.cpu_mode, machine_types(conn.getCapabilities(), arch)
    if mode == "auto" and virt_type != "kvm" and arch == X86_64:
        v2 = X86_64_V2
        return Hardware(cpu_models=(v2.model,), cpu_features=v2.features, machine_types=types, emulated_cpu=v2)
    if mode in ("auto", "none") and virt_type != "kvm" and arch == AARCH64:
        return Hardware(cpu_mode="custom", cpu_model=EMULATED_ARM, cpu_models=(EMULATED_ARM,), machine_types=types)
    if mode == "auto":
        mode = "none" if virt_type != "kvm" else "baseline" if arch == "x86_64" else "host-passthrough"
    if mode == "none":
        return Hardware(machine_types=types)
    cpu = ET.fromstring(conn.getDomainCapabilities(emulator, arch, None, virt_type))  # noqa: S314  libvirt's own answer
    own = cpu.find("cpu/mode[@name='host-model'][@supported='yes']")
    features_of = partial(_features, conn, emulator, arch, virt_type)
    features = () if own is None else features_of(*own)
    if mode == "baseline" and not features:
        raise DriverError("libvirt does not recognise this host's CPU: set libvirt.cpu_mode to host-passthrough")
    usable = {}
    for model in cpu.iterfind("cpu/mode/model[@usable='yes']"):
        with suppress(libvirt.libvirtError):  # one that it has a name for, and no description
            usable[str(model.text)] = features_of(model)
    of_64_bits = [name for name in usable if arch != "x86_64" or "lm" in usable[name]]
    models = tuple(sorted(of_64_bits, key=lambda name: (-len(usable[name]), name)))
    chosen = next((name for name in CONF.libvirt.cpu_models if name in models), "") if mode == "custom" else ""
    if mode == "custom" and not chosen:
        raise DriverError(
            f"this host supports none of the models in libvirt.cpu_models: use one of {', '.join(models)}"
        )
    return Hardware(cpu_mode=mode, cpu_model=chosen, cpu_models=models, cpu_features=features, machine_types=types)


def devices(conn: Any, emulator: str, arch: str, virt_type: str, firmwares: tuple[Firmware, ...]) -> tuple[str, ...]:
    """Return the firmware and the devices that guests can have here, as `Hardware.devices` lists them."""
    described = conn.getDomainCapabilities(emulator, arch, None if arch == X86_64 else "virt", virt_type)
    found = ET.fromstring(described)  # noqa: S314  libvirt's own answer

    def values(device: str, enum: str) -> set[str]:
        return {value.text or "" for value in found.iterfind(f"devices/{device}/enum[@name='{enum}']/value")}

    offered = [BIOS] if arch == X86_64 else [KEYBOARD]
    offered += [UEFI] if any(not one.secure_boot for one in firmwares) else []
    offered += [SECURE_BOOT] if any(one.secure_boot for one in firmwares) else []
    if "emulator" in values("tpm", "backendModel") and os.geteuid() == 0:  # Only root can move the TPM's state.
        offered += offer("hw_tpm_version", values("tpm", "backendVersion"))
        offered += offer("hw_tpm_model", values("tpm", "model"))
    offered += offer("hw_disk_bus", values("disk", "bus")) + offer("hw_video_model", values("video", "modelType"))
    return (*offered, *offer("hw_scsi_model"), *offer("hw_boot_menu"), *offer("os_type"), CPU_LAYOUT)


def nic_replacements(emulator: str) -> dict[str, str]:
    """Return an Intel model for each NIC of VMware's guests that this QEMU lacks, as Red Hat's build does."""
    with suppress(OSError, subprocess.TimeoutExpired):
        listing = programs.run([emulator, "-device", "help"], timeout_s=60).stdout
        known = {line.split('"')[1] for line in listing.splitlines() if line.startswith('name "')}
        return {
            old: new for old, new in (("vmxnet3", "e1000e"), ("pcnet", "e1000")) if old not in known and new in known
        }
    return {}


def machine_types(capabilities: str, arch: str) -> dict[str, str]:
    """As Hardware has them."""
    machines = ET.fromstring(capabilities).iterfind(f"guest/arch[@name='{arch}']/machine")  # noqa: S314
    found = {str(machine.text): machine.get("canonical") or str(machine.text) for machine in machines}
    usual = "pc" if arch == "x86_64" else "virt"
    return found | {"": found.get(usual, usual)}


def _features(conn: Any, emulator: str, arch: str, virt_type: str, *parts: ET.Element) -> tuple[str, ...]:
    """All of a model and the features named beside it, but those that bind a guest to its host."""
    if arch != "x86_64":  # libvirt compares no others
        return ()
    cpu = ET.Element("cpu", match="exact")
    cpu.extend([part for part in parts if part.tag in ("model", "feature")])
    flags = libvirt.VIR_CONNECT_BASELINE_CPU_EXPAND_FEATURES | libvirt.VIR_CONNECT_BASELINE_CPU_MIGRATABLE
    text = conn.baselineHypervisorCPU(emulator, arch, None, virt_type, [ET.tostring(cpu, encoding="unicode")], flags)
    expanded = ET.fromstring(text)  # noqa: S314
    return tuple(sorted(one.attrib["name"] for one in expanded.iterfind("feature[@policy='require']")))
