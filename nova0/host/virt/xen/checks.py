"""Checks whether this machine is a Xen dom0 that can run nova0's guests."""

from __future__ import annotations

import re

from nova0.drivers.findings import BLOCKS, OK, Finding, Look
from nova0.host.virt.xen.domain_xml import GRUB
from nova0.system.packages import install_hint

QEMU = "/usr/libexec/xen-qemu-system-i386"
PROFILE, LOCAL_PROFILE = "/etc/apparmor.d/usr.sbin.libvirtd", "/etc/apparmor.d/local/usr.sbin.libvirtd"
_PACKAGES = {
    "libvirt-daemon-driver-xen": "/usr/lib/*/libvirt/connection-driver/libvirt_driver_libxl.so",
    "qemu-system-xen": QEMU,
    "grub-xen-host": str(GRUB),
}


def check(look: Look) -> list[Finding]:
    """Return the findings that need no connection to libvirt."""
    if "control_d" not in look.text("/proc/xen/capabilities"):
        remedy = f"{install_hint('xen-system-amd64', look.root)}, then reboot into Xen"
        return [Finding("Xen", BLOCKS, "this machine is not running as dom0 of Xen", remedy)]
    found = [Finding("Xen", OK, "this machine is dom0")]
    for package, pattern in _PACKAGES.items():
        if not any(look.root.glob(pattern.lstrip("/"))):
            found.append(Finding(package, BLOCKS, f"{package} is not installed", install_hint(package, look.root)))
    command = look.text(f"/proc/{look.text('/run/xenconsoled.pid')}/cmdline")
    if not re.search(r"--log[=\0](guest|all)", command) or "--log-dir" in command:
        remedy = "set XENCONSOLED_ARGS=--log=guest in /etc/default/xen, then run `systemctl restart xen`"
        found.append(Finding("Xen console", BLOCKS, "xenconsoled does not log to its default directory", remedy))
    is_confined = "libvirtd (enforce)" in look.text("/sys/kernel/security/apparmor/profiles")
    if is_confined and "xen-qemu-system" not in look.text(PROFILE) + look.text(LOCAL_PROFILE):
        remedy = f"add the line `{QEMU} PUx,` to {LOCAL_PROFILE}, then run `apparmor_parser -r {PROFILE}`"
        found.append(Finding("AppArmor", BLOCKS, "AppArmor does not let libvirtd start Xen's disk back end", remedy))
    return found
