"""Writes the LXC configuration of a container."""

from __future__ import annotations

import re
from pathlib import Path

from oslo_config import cfg

from nova0.config import CONF, declare
from nova0.host.virt.lxc.helper import LXC_PATH
from nova0.objects.instance import Instance
from nova0.objects.share import NESTING
from nova0.system import atomic_file
from nova0.system.container_ids import COMMON_ID
from nova0.system.container_ids import IDS as IDS

declare(
    [
        cfg.BoolOpt(
            "restrict_nesting",
            help="Keep containers without the share `nesting` from running Docker, Podman and other programs that call "
            "pivot_root. By default, this is enabled unless the host had containers before release 0.4.0. A change "
            "applies when a container is next launched, rebuilt, resized or moved, or its shares change.",
        )
    ]
)

NESTING_DEFAULT = "_restrict-nesting"  # This file in the driver's directory has the option's default.
CGROUPS = Path("/sys/fs/cgroup")
APPARMOR_ENABLED = Path("/sys/module/apparmor/parameters/enabled")
CONTROLLERS = ("cpu", "memory", "pids")
SECCOMP_PROFILE = Path("/usr/share/lxc/config/common.seccomp")
CPU_PERIOD_US = 100_000
PROCESSES_PER_MB, MAX_PROCESSES = 8, 32768
# A failing hook makes lxc-start exit instead of rebooting. start.sh then runs again, and reads the current ports.
_REBOOT_HOOK = """/bin/sh -c 'test "$LXC_TARGET" != reboot || { : > "${LXC_CONFIG_FILE%/*}/reboot"; exit 1; }'"""


def missing_controllers(cgroups: Path = CGROUPS) -> list[str]:
    """Return the cgroup controllers that the limits of a flavor need and that this machine lacks."""
    if (unified := cgroups / "cgroup.controllers").exists():
        return [name for name in CONTROLLERS if name not in unified.read_text().split()]
    return [name for name in CONTROLLERS if not (cgroups / name / "tasks").exists()]


def has_apparmor() -> bool:
    """Return whether the kernel enforces AppArmor, by the test that LXC itself uses."""
    try:
        return APPARMOR_ENABLED.read_text().startswith("Y")
    except OSError:
        return False


def nests(instance: Instance) -> bool:
    """Return whether a container may run containers of its own."""
    return any(one.kind == NESTING for one in instance.shares)


def restricts_nesting(directory: Path) -> bool:
    """Return whether containers need the share for nesting. The first call records the default in the directory."""
    if not (default := directory / NESTING_DEFAULT).exists():
        atomic_file.write(default, str(not any(directory.iterdir())))
    return default.read_text() == "True" if CONF.restrict_nesting is None else bool(CONF.restrict_nesting)


def restrict_nesting(instance: Instance, directory: Path) -> str:
    """Write the seccomp profile of a container without nesting, and return the setting that replaces the common one.

    Container runtimes need pivot_root. systemd sandboxes its services without that call if it fails.
    """
    if nests(instance):
        return ""
    profile = directory / "seccomp"
    atomic_file.write(profile, f"{SECCOMP_PROFILE.read_text()}\n[all]\npivot_root errno 1\n")
    return f"lxc.seccomp.profile = {profile}\n"


def confinement() -> str:
    """Return the settings that depend on how LXC was built. An LXC without AppArmor rejects every key for it."""
    # systemd sandboxes its services with mounts that are denied without allow_nesting.
    apparmor = "lxc.apparmor.profile = generated\nlxc.apparmor.allow_nesting = 1\n" if has_apparmor() else ""
    return f"lxc.seccomp.profile = {SECCOMP_PROFILE}\n{apparmor}"


def text(instance: Instance, first_id: int, cgroups: Path = CGROUPS) -> str:
    """Return the configuration. It includes none of the machine's defaults, because those may add a bridge."""
    settings = [
        ("uts.name", instance.hostname.partition(".")[0][:63] or instance.domain_name),
        ("rootfs.path", f"dir:{LXC_PATH}/rootfs"),
        ("idmap", f"u 0 {first_id} {IDS}"),
        ("idmap", f"g 0 {first_id} {IDS}"),
        ("mount.auto", "proc:mixed sys:mixed cgroup:mixed"),
        ("pty.max", 1024),
        # These have no effect in a user namespace. Without them, systemd skips the units that would fail.
        ("cap.drop", "mac_admin mac_override sys_module sys_rawio sys_time"),
        ("environment", "product_name=OpenStack Nova"),  # cloud-init selects its data source by this variable.
        ("hook.version", 1),
        ("hook.post-stop", _REBOOT_HOOK),
        *_limits(instance, cgroups),
    ]
    return "".join(f"lxc.{name} = {value}\n" for name, value in settings) + confinement()


def for_directories(configuration: str, *, has_common_ids: bool) -> str:
    """Return the configuration with which a container runs that has shared directories."""
    if has_common_ids:
        configuration = re.sub(r"(?m)^(lxc\.idmap = [ug] 0) \d+", rf"\1 {COMMON_ID}", configuration)
    # Without this setting, LXC omits its own seccomp profile, because the guard has already loaded a filter.
    return f"{configuration}lxc.seccomp.allow_nesting = 1\n"


def _limits(instance: Instance, cgroups: Path) -> list[tuple[str, object]]:
    memory, quota = instance.flavor.memory_mb << 20, instance.flavor.vcpus * CPU_PERIOD_US
    processes = min(instance.flavor.memory_mb * PROCESSES_PER_MB, MAX_PROCESSES)
    if (cgroups / "cgroup.controllers").exists():
        counts_swap = any(cgroups.glob("*/memory.swap.max"))
        return [
            ("cgroup2.memory.max", memory),
            *([("cgroup2.memory.swap.max", 0)] if counts_swap else []),
            ("cgroup2.cpu.max", f"{quota} {CPU_PERIOD_US}"),
            ("cgroup2.pids.max", processes),
        ]
    counts_swap = (cgroups / "memory/memory.memsw.limit_in_bytes").exists()
    return [
        ("cgroup.relative", 1),
        ("cgroup.memory.limit_in_bytes", memory),
        *([("cgroup.memory.memsw.limit_in_bytes", memory)] if counts_swap else []),
        ("cgroup.cpu.cfs_period_us", CPU_PERIOD_US),
        ("cgroup.cpu.cfs_quota_us", quota),
        ("cgroup.pids.max", processes),
    ]
