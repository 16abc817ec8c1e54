"""Defines the interface through which a host runs a feature."""

from __future__ import annotations

import shutil
from abc import ABC, abstractmethod
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from nova0.host.features.reconciler import Reconciler
from nova0.host.features.specs import FeatureSpec
from nova0.host.guests.guests import Guests
from nova0.host.network.requirements import PATH
from nova0.host.volumes.volumes import Volumes
from nova0.mesh.bus import Bus
from nova0.mesh.surface import Surface
from nova0.objects.host import Trouble


@dataclass(frozen=True, kw_only=True)
class HostContext:
    """The parts of a host that a feature may use."""

    bus: Bus
    guests: Guests
    volumes: Volumes
    state_dir: Path
    address: str  # This is the host's address in the cluster. It is empty for loopback.


class Feature(Surface, ABC):
    """Something that a host runs as the controller defines it. The network agent offers its RPC methods.

    The constructor runs before the host has adopted its networks, and must start nothing.
    """

    min_interval_s = 0.0  # Two runs of `synchronize` are at least this far apart.

    def __init__(self, spec: FeatureSpec, context: HostContext) -> None:
        self.spec, self.bus, self.networks = spec, context.bus, context.guests.networks
        self.reconciler = Reconciler(
            self.bus.host,
            spec.noun,
            self.synchronize,
            self.bus.tasks,
            poll_interval_s=self.poll_interval_s,
            min_interval_s=self.min_interval_s,
        )

    @abstractmethod
    def synchronize(self) -> None:
        """Fetch the desired state, apply it, and report the result. Any exception causes a retry."""

    def open(self) -> None:
        """Adopt what an earlier run has left, and compare it with the controller's state in the background."""
        self.refresh_soon()

    def close(self) -> None:
        """Stop synchronizing, and leave the daemons running."""
        self.reconciler.close()

    def refresh_soon(self) -> None:
        """Synchronize in the background. The host also calls this for its audit, and after lost notifications."""
        self.reconciler.request()

    def controller_returned(self) -> None:
        """React to a controller that may have made changes or lost reports while it was unreachable."""
        self.refresh_soon()

    def poll_interval_s(self) -> float | None:
        """Return the interval at which `synchronize` must run without a request, for example to restart a daemon."""
        return None

    def troubles(self) -> list[Trouble]:
        """Return the feature's health issues. The host itself reports a `synchronize` that keeps failing."""
        return []

    def network_ids(self) -> set[str]:
        """Return the networks that the host must keep for this feature."""
        return set()

    def host_state(self) -> dict[str, Any]:
        """Return values for fields of HostState. The host reports a change within seconds."""
        return {}

    def is_installed(self) -> bool:
        """Return whether the declared programs exist now. A simulated host needs none."""
        return self.networks.driver.is_simulated or all(shutil.which(one, path=PATH) for one in self.spec.programs)
