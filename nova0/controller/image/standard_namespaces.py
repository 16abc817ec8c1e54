"""The image properties and extra specs that nova0 reads, as metadata definitions. Who makes it read another adds it."""

from __future__ import annotations

from typing import Any

from nova0.objects.devices import CHOICES

IMAGE, FLAVOR = "OS::Glance::Image", "OS::Nova::Flavor"
RESOURCE_TYPES = (IMAGE, FLAVOR, "OS::Nova::Aggregate", "OS::Nova::Server")


def _text(title: str, description: str, *choices: str) -> dict[str, Any]:
    return {"type": "string", "title": title, "description": description} | ({"enum": list(choices)} if choices else {})


def _flag(title: str, description: str) -> dict[str, Any]:
    return {"type": "boolean", "title": title, "description": description}


def _count(title: str, description: str, least: int = 0) -> dict[str, Any]:
    return {"type": "integer", "title": title, "description": description, "minimum": least}


# name: (title, resource type -> what stands before a property's name there, properties)
NAMESPACES: dict[str, tuple[str, dict[str, str], dict[str, Any]]] = {
    "OS::Nova0::OperatingSystem": (
        "Operating system",
        {IMAGE: ""},
        {
            "os_distro": _text("Distribution", "The distribution's short name, such as debian."),
            "os_type": _text("Kind", "Windows gets a clock on local time and Hyper-V features.", "linux", "windows"),
            "os_admin_user": _text("User", "The account for SSH logins and password changes."),
            "os_require_quiesce": _flag("Require quiescing", "Snapshots fail unless file systems can be frozen."),
            "auto_disk_config": _text(
                "Disk config", "Whether servers report the disk config AUTO.", "true", "false", "disabled"
            ),
        },
    ),
    "OS::Nova0::DirectBoot": (
        "Direct kernel boot",
        {IMAGE: ""},
        {
            "kernel_id": _text("Kernel", "The id of an image that holds the kernel."),
            "ramdisk_id": _text("Ramdisk", "The id of an image that holds its initial ramdisk."),
            "os_command_line": _text("Command line", "The kernel's boot arguments."),
        },
    ),
    "OS::Nova0::Devices": (
        "Virtual hardware",
        {IMAGE: ""},
        {
            "hw_machine_type": _text("Machine type", "The QEMU machine type, such as pc or q35."),
            "hw_firmware_type": _text(
                "Firmware", "The default is bios, or uefi on arm64.", *CHOICES["hw_firmware_type"]
            ),
            "os_secure_boot": _text(
                "Secure Boot", "It needs uefi and the machine type q35.", *CHOICES["os_secure_boot"]
            ),
            "hw_tpm_version": _text("TPM version", "The server gets an emulated TPM.", *CHOICES["hw_tpm_version"]),
            "hw_tpm_model": _text("TPM interface", "The default is tpm-tis.", *CHOICES["hw_tpm_model"]),
            "hw_disk_bus": _text("Disk bus", "All disks and volumes use this bus.", *CHOICES["hw_disk_bus"]),
            "hw_scsi_model": _text("SCSI controller", "The default is lsilogic.", *CHOICES["hw_scsi_model"]),
            "hw_video_model": _text(
                "Video card", "The default is vga, or virtio on arm64.", *CHOICES["hw_video_model"]
            ),
            "hw_vif_model": _text("NIC model", "The QEMU device model. The default is virtio."),
            "hw_cdrom_bus": _text(
                "Config drive bus", "For example ide or sata. The default depends on the machine type."
            ),
            "hw_qemu_guest_agent": _flag(
                "Guest agent", "The image runs the QEMU guest agent, which sets passwords and freezes file systems."
            ),
            "hw_rescue_device": _text("Rescue device", "The device type when used as a rescue image.", "disk", "cdrom"),
            "hw_rescue_bus": _text(
                "Rescue bus", "The bus of the rescue device.", "virtio", "scsi", "sata", "ide", "usb"
            ),
        },
    ),
    "OS::Nova0::Hypervisor": (
        "Host requirements",
        {IMAGE: ""},
        {
            "hw_architecture": _text("Architecture", "The required architecture, such as x86_64 or aarch64."),
            "hw_vm_mode": _text("Mode", "The required virtualization mode, such as hvm."),
            "img_hv_type": _text("Hypervisor", "The required hypervisor, such as qemu or kvm."),
            "img_hv_requested_version": _text("Hypervisor version", "The required version, such as >=7.2."),
        },
    ),
    "OS::Nova0::Processors": (
        "CPUs and NUMA",
        {FLAVOR: "hw:", IMAGE: "hw_"},
        {
            "cpu_policy": _text("CPU policy", "With dedicated, each vCPU has its own host CPU.", "shared", "dedicated"),
            "numa_nodes": _count("NUMA nodes", "vCPUs and memory are divided evenly among the nodes.", 1),
        },
    ),
    "OS::Nova0::Memory": (
        "Huge pages",
        {FLAVOR: "hw:"},
        {"mem_page_size": _text("Page size", "small, large, or a size such as 2MB or 1GB.")},
    ),
    "OS::Nova0::Resources": (
        "Resource allocation overrides",
        {FLAVOR: "resources:"},
        {
            "VCPU": _count("vCPUs", "vCPUs to allocate instead of the flavor's value."),
            "MEMORY_MB": _count("Memory", "MiB to allocate instead of the flavor's value."),
            "DISK_GB": _count("Disk", "GiB to allocate instead of the flavor's value."),
        },
    ),
}
