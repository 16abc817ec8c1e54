"""Orders the stop of a member's daemons at a shutdown, through transient systemd units."""

from __future__ import annotations

import logging
from pathlib import Path

from nova0.host.ceph import admin, layout
from nova0.objects.errors import VolumeError

LOG = logging.getLogger(__name__)

# systemd stops units in the reverse order, so the guests stop before Ceph, and the network after it.
_BEFORE = "nova0.service libvirt-guests.service virt-guest-shutdown.target"
_AFTER = "network.target local-fs.target"


class Units:
    """The order is the OSD and the manager, a delay, and then the monitor. Without systemd, no method has an effect."""

    def __init__(self, member_id: str) -> None:
        self._prefix, self._has_systemd = f"nova0-ceph-{member_id[:8]}", Path("/run/systemd/system").is_dir()
        self._monitor, self._delay = f"{self._prefix}-mon.scope", f"{self._prefix}-delay.service"
        self.error = ""  # The last change of the delay failed for this reason.

    def scope(self, kind: str) -> list[str]:
        """Return the words that run a daemon in a unit of its own."""
        after = _AFTER if kind == "mon" else f"{_AFTER} {self._monitor} {self._delay}"
        return [*_systemd_run(f"{self._prefix}-{kind}.scope", after), "--scope"] if self._has_systemd else []

    def add_delay(self) -> None:
        """Add the unit that delays the monitor's stop, because a scope cannot run a command."""
        options = ("--no-block", "--remain-after-exit", f"--property=ExecStop=sleep {layout.PEERING_S}")
        self._set_delay(*_systemd_run(self._delay, f"{_AFTER} {self._monitor}"), *options, "true", is_wanted=True)

    def remove_delay(self) -> None:
        self._set_delay("systemctl", "stop", "--no-block", self._delay, is_wanted=False)

    def _set_delay(self, *command: str, is_wanted: bool) -> None:
        """Run the command unless the unit is in the wanted state. Ceph works without it, so a failure is logged."""
        if not self._has_systemd:
            return
        try:
            state = admin.run("systemctl", "show", "--value", "--property=ActiveState", self._delay).strip()
            if (state in ("active", "activating")) != is_wanted:
                admin.run(*command)
            self.error = ""
        except VolumeError as error:
            self.error = error.message
            LOG.warning("cannot change %s, which shortens the pause of writes at a reboot: %s", self._delay, error)


def _systemd_run(unit: str, after: str) -> list[str]:
    order = (f"--property=Before={_BEFORE}", f"--property=After={after}")
    return ["systemd-run", "--quiet", "--collect", f"--unit={unit}", *order]
