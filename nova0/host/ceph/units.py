"""Orders the stop of a member's daemons at a shutdown, through transient systemd units."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from nova0.host.ceph import admin, layout
from nova0.objects.errors import VolumeError

# systemd stops units in the reverse order, so the guests stop before Ceph, and the network after it.
_BEFORE = "nova0.service libvirt-guests.service virt-guest-shutdown.target"
_AFTER = "network.target local-fs.target"


class Units:
    """The order is the OSD and the manager, a delay, and then the monitor. Without systemd, no method has an effect."""

    def __init__(self, member_id: str) -> None:
        self._prefix, self._has_systemd = f"nova0-ceph-{member_id[:8]}", Path("/run/systemd/system").is_dir()
        self._monitor, self._delay = f"{self._prefix}-mon.scope", f"{self._prefix}-delay.service"

    def scope(self, kind: str) -> list[str]:
        """Return the words that run a daemon in a unit of its own."""
        after = _AFTER if kind == "mon" else f"{_AFTER} {self._monitor} {self._delay}"
        return [*_systemd_run(f"{self._prefix}-{kind}.scope", after), "--scope"] if self._has_systemd else []

    def add_delay(self) -> None:
        """Add the unit that delays the monitor's stop, because a scope cannot run a command."""
        options = ("--no-block", "--remain-after-exit", f"--property=ExecStop=sleep {layout.PEERING_S}")
        self._try(*_systemd_run(self._delay, f"{_AFTER} {self._monitor}"), *options, "true")

    def remove_delay(self) -> None:
        self._try("systemctl", "stop", "--no-block", self._delay)

    def _try(self, *command: str) -> None:
        with suppress(VolumeError):  # The unit already exists, or is already gone. Ceph also works without it.
            if self._has_systemd:
                admin.run(*command)


def _systemd_run(unit: str, after: str) -> list[str]:
    order = (f"--property=Before={_BEFORE}", f"--property=After={after}")
    return ["systemd-run", "--quiet", "--collect", f"--unit={unit}", *order]
